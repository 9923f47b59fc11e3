"""Keep each process's reservations in the usage file, where the other processes count them.

A process replaces all its rows at once. `reservations` has those for upstreams, and `payer_reservations`
those for tenants and accounts.

Call these functions within a transaction. They block.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from edge.money.caps import Reservation
from edge.money.liveness_lock import LivenessLock
from edge.money.prices.tariffs import Payee, Payer

if TYPE_CHECKING:
    import sqlite3


def read_live(database: sqlite3.Connection, liveness_lock: LivenessLock) -> dict[int, list[Reservation]]:
    """Return the spending reservations of live processes by process, and delete those of dead ones.

    The estimated charges that a dead process had booked for its running requests stay in the usage file.
    """
    by_process: dict[int, list[Reservation]] = {}
    for process, day, model, billed_as, *rest in database.execute("SELECT * FROM reservations"):
        by_process.setdefault(process, []).append(Reservation(day, Payee(model, billed_as), *rest))
    for process, day, kind, name, *rest in database.execute("SELECT * FROM payer_reservations"):
        by_process.setdefault(process, []).append(Reservation(day, Payer(kind, name), *rest))
    for process in list(by_process):
        if process != liveness_lock.id and not liveness_lock.is_running(process):
            del by_process[process]
            store(database, process, [])
    return by_process


def store(database: sqlite3.Connection, process: int, reservations: Iterable[Reservation]) -> None:
    """Replace all rows of *process* in the usage file's reservation tables with *reservations*."""
    database.execute("DELETE FROM reservations WHERE process = ?", (process,))
    database.execute("DELETE FROM payer_reservations WHERE process = ?", (process,))
    for day, scope, *rest in reservations:
        if isinstance(scope, Payee):
            database.execute(
                "INSERT INTO reservations VALUES (?, ?, ?, ?, ?, ?, ?)", (process, day, *scope, *rest)
            )
        else:
            row = (process, day, scope.kind, scope.name, *rest)
            database.execute("INSERT INTO payer_reservations VALUES (?, ?, ?, ?, ?, ?, ?)", row)
