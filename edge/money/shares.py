"""The usage file's copy of what every gateway of a store has spent.

Each process is a *writer* with a random name. A transaction credits its writer with whatever the file's books
have gained since they were last shared. Only that writer changes this *share*, and each change raises its
version. So anyone may send any share to the store, any number of times, and the highest version wins.

The file also records how much of its own books is in shares, as a negative share without a writer. The sum of
all rows is therefore what was spent elsewhere. That record travels with the file, so a copy or a restored
backup counts nothing twice, and a lost file's spend stays in the shares.

The table stands beside the others, and earlier releases ignore it. Functions that take a database block.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple

from pydantic import Field, FiniteFloat

from edge.money.caps import Reservation
from edge.money.tariffs import Payee, Payer, Scope
from edge.money.usage_file import ROUNDING_USD

if TYPE_CHECKING:
    import sqlite3

_CREATE: Final = """
    CREATE TABLE IF NOT EXISTS shares (
        prefix TEXT, month TEXT, kind TEXT, name TEXT, detail TEXT, day TEXT, writer TEXT,
        version INTEGER, amount REAL,
        PRIMARY KEY (prefix, month, kind, name, detail, day, writer)
    ) WITHOUT ROWID
"""
_UPSERT: Final = """
    INSERT INTO shares VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)
    ON CONFLICT (prefix, month, kind, name, detail, day, writer) DO UPDATE SET
"""
_MERGE: Final = " version = excluded.version, amount = excluded.amount WHERE excluded.version > version"
_ADD: Final = " version = excluded.version, amount = amount + excluded.amount"
_MONTH: Final = """
    SELECT kind, name, detail, day, writer, version, amount FROM shares WHERE prefix = ? AND month = ?
"""
_ONE: Final = " AND kind = ? AND name = ? AND detail = ? AND day = ? AND writer = ?"
_SUMS: Final = """
    SELECT kind, name, detail, day, total(amount), -total(CASE writer WHEN '' THEN amount END)
    FROM shares WHERE prefix = ? AND month = ? AND {} GROUP BY kind, name, detail, day
"""
_COPY: Final = """
    INSERT INTO shares SELECT ?, month, kind, name, detail, day, writer, version, amount
    FROM shares WHERE month = ? AND prefix = ?
"""
_PRUNE: Final = "DELETE FROM shares WHERE month < (SELECT max(month) FROM shares WHERE month < ?)"

NO_STORE: Final = ""
"""The prefix of the shares that `edge.money.runs` keeps for a future store."""
ESTIMATED: Final = "estimated"
UNPRICED_REQUESTS: Final = "unpriced"


class Item(NamedTuple):
    """One amount that gateways add up. The values are stored.

    Attributes:
        kind: `upstream`, `account` or `tenant`.
        name: The model, the account or the tenant.
        detail: An upstream's `billed_as`. Otherwise empty for USD, or ESTIMATED, or UNPRICED_REQUESTS.
        day: The date in UTC.
    """

    kind: str
    name: str
    detail: str
    day: str

    @property
    def scope(self) -> Scope:
        """Whose amount it is."""
        if self.kind == "upstream":
            return Payee(self.name, self.detail)
        return Payer("account" if self.kind == "account" else "tenant", self.name)


def item_of(scope: Scope, day: str) -> Item:
    """Return the item for a scope's USD on one day."""
    if isinstance(scope, Payee):
        return Item("upstream", scope.model, scope.billed_as, day)
    return Item(scope.kind, scope.name, "", day)


class Share(NamedTuple):
    """One writer's part of an item. It is negative if the writer found a correction in the books."""

    item: Item
    writer: Annotated[str, Field(min_length=1)]
    version: Annotated[int, Field(ge=0, lt=2**53)]
    amount: FiniteFloat


@dataclass(frozen=True, slots=True)
class Sharing:
    """What a transaction needs to know about the store.

    Attributes:
        prefix: The store's `key_prefix`. Shares of another prefix are neither counted nor sent.
        writer: This process's name.
        version: Higher than in any earlier transaction of this writer.
        received: The shares that have arrived since the last transaction.
        reservations: Those of other processes, by the ID of their liveness lock.
        checks_all: Look for changes of every tenant, such as those of `reprice`.
        sends_all: The store needs every share of the month.
        refuses: The store is down, and no request may leave without it.
    """

    prefix: str
    writer: str
    version: int
    received: list[Share]
    reservations: dict[int, list[Reservation]]
    checks_all: bool
    sends_all: bool
    refuses: bool


class ShareTable:
    """One month's shares, within the caller's transaction."""

    def __init__(self, database: sqlite3.Connection, sharing: Sharing, month: str) -> None:
        self._database = database
        self._sharing = sharing
        self._key = (sharing.prefix, month)
        database.execute(_CREATE)

    def adopt_runs(self) -> None:
        """Begin with the shares of the file's own runs, unless the month is shared already."""
        if self._database.execute(_MONTH + " LIMIT 1", self._key).fetchone() is None:
            self._database.execute(_COPY, (*self._key, NO_STORE))

    def prune(self) -> None:
        """Delete earlier months except the last, to which a wrong clock may yet return."""
        self._database.execute(_PRUNE, (self._key[1],))

    def merge(self) -> None:
        """Keep the received shares that are newer than the file's."""
        self._write(_MERGE, self._sharing.received)

    def sums(self, tenants: Collection[str] | None) -> tuple[dict[Item, float], dict[Item, float]]:
        """Return what was spent elsewhere, and how much of this file's books is in shares.

        Both cover all upstreams and accounts, and *tenants*, where None stands for all.
        """
        kinds = "1" if tenants is None else "kind IN ('upstream', 'account')"
        rows = self._database.execute(_SUMS.format(kinds), self._key).fetchall()
        for tenant in tenants or ():
            rows += self._database.execute(_SUMS.format("kind = 'tenant' AND name = ?"), (*self._key, tenant))
        elsewhere = {}
        shared = {}
        for *names, theirs, ours in rows:
            item = Item(*names)
            shared[item] = ours
            if theirs > ROUNDING_USD:  # nothing in the store can cancel this file's own spend
                elsewhere[item] = theirs
        return elsewhere, shared

    def credit(self, books: Mapping[Item, float], shared: Mapping[Item, float]) -> list[Share]:
        """Credit this writer with what *books* have beyond *shared*, and return the shares to send."""
        writer = self._sharing.writer
        gains = defaultdict(float, books)
        for item, amount in shared.items():
            gains[item] -= amount
        rows: list[sqlite3.Row] = []
        for item, gain in gains.items():
            if abs(gain) > ROUNDING_USD:
                self._write(
                    _ADD, [Share(item, writer, self._sharing.version, gain), Share(item, "", 0, -gain)]
                )
                rows += self._database.execute(_MONTH + _ONE, (*self._key, *item, writer))
        if self._sharing.sends_all:
            rows = self._database.execute(_MONTH + " AND writer != ''", self._key).fetchall()
        return [Share(Item(*row[:4]), *row[4:]) for row in rows]

    def _write(self, on_conflict: str, shares: Iterable[Share]) -> None:
        rows = [(*self._key, *each.item, each.writer, each.version, each.amount) for each in shares]
        self._database.executemany(_UPSERT + on_conflict, rows)
