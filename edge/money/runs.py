"""Record which run of a gateway spent what, so that copies of a usage file can later join one store.

Every start ends the file's *run* and begins one with a new random name. What the books gained during a run
becomes a share under that name, as in `edge.money.shares`. Its version is the month's number of requests, so
a copy from the middle of a run gives way to the original. A file brings these shares to its first store,
where the past that two copies have in common therefore counts once. Requests do no work for this.

`edge.money.copies` deals with copies of files that recorded no runs.
"""

import secrets
from collections.abc import Mapping
from typing import TYPE_CHECKING

from edge.money.shares import NO_STORE, Item, ShareTable, Sharing
from edge.money.storage.schema import UNNAMED

if TYPE_CHECKING:
    import sqlite3


def start_run(database: sqlite3.Connection, month: str, books: Mapping[Item, float]) -> None:
    """Record a new start of the gateway in the usage file, as a run with a new random name.

    *books* are the file's daily spend totals. The part of them that is not yet attributed to a run is
    credited to the previous run, and old months' records are deleted. This blocks, within the caller's
    transaction.
    """
    ShareTable(database, Sharing(NO_STORE), month).prune()
    credit_run(database, month, books)
    database.execute("DELETE FROM run")
    database.execute("INSERT INTO run VALUES (?)", (secrets.token_hex(8),))


def credit_run(database: sqlite3.Connection, month: str, books: Mapping[Item, float]) -> None:
    """Attribute the usage file's spend that belongs to no run yet to the gateway's latest run. Blocks.

    A run lasts from one start of the gateway to the next. *books* are the file's daily totals for *month*. If
    the file has recorded no run, the spend goes to a new writer name that begins with UNNAMED.
    """
    last = database.execute("SELECT name FROM run").fetchone()
    writer = last[0] if last else UNNAMED + secrets.token_hex(8)
    (requests,) = database.execute("SELECT total(requests) FROM usage WHERE day >= ?", (month,)).fetchone()
    version = max(0, int(requests))
    table = ShareTable(database, Sharing(NO_STORE, writer, version), month)
    table.credit(table.uncredited(books))
