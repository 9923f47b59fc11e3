"""The usage file's copy of what every gateway of a store has spent.

Each process is a *writer* with a random name. A transaction credits its writer with what it books. Only that
writer changes this *share*, and each change raises its version. So anyone may send any share to the store,
any number of times, and the highest version wins.

The file also records how much of its own books is in shares, as a negative share without a writer. The sum of
all rows is therefore what was spent elsewhere. That record travels with the file, so a copy or a restored
backup counts nothing twice, and a lost file's spend stays in the shares. Comparing the record with the whole
books finds what no writer has booked, such as a correction by `reprice`.

The table stands beside the others, and earlier releases ignore it. Functions that take a database block.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple

from pydantic import Field, FiniteFloat

from edge.money.caps import Reservation
from edge.money.charges import Entries
from edge.money.tariffs import Payee, Payer, Scope
from edge.money.usage_file import ESTIMATED_BASES, ROUNDING_USD

if TYPE_CHECKING:
    import sqlite3

_CREATE: Final = """
    CREATE TABLE IF NOT EXISTS shares (
        prefix TEXT, month TEXT, kind TEXT, name TEXT, detail TEXT, day TEXT, writer TEXT,
        version INTEGER, amount REAL,
        PRIMARY KEY (prefix, month, kind, name, detail, day, writer)
    ) WITHOUT ROWID
"""
# A writer's share replaces an older version. The record without a writer is added to.
_UPSERT: Final = """
    INSERT INTO shares VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)
    ON CONFLICT (prefix, month, kind, name, detail, day, writer) DO UPDATE SET
        version = excluded.version, amount = excluded.amount + CASE writer WHEN '' THEN amount ELSE 0 END
    WHERE excluded.version > version OR writer = ''
"""
_MONTH: Final = """
    SELECT kind, name, detail, day, writer, version, amount FROM shares WHERE prefix = ? AND month = ?
"""
_SUMS: Final = """
    SELECT kind, name, detail, day, total(amount) FROM shares
    WHERE prefix = ? AND month = ? AND {} GROUP BY kind, name, detail, day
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


def gains_from(month: str, *booked: Entries) -> dict[Item, float]:
    """Return what the *booked* entries have added to the items of *month*."""
    gains: dict[Item, float] = defaultdict(float)
    for entries in booked:
        for (row, billed_as, account, basis), charge in entries.charges.items():
            if not row.day.startswith(month):
                continue
            gains[Item("upstream", row.model, billed_as, row.day)] += charge.usd
            gains[Item("tenant", row.tenant, "", row.day)] += charge.usd
            if account:
                gains[Item("account", account, "", row.day)] += charge.usd
            if basis in ESTIMATED_BASES:
                gains[Item("tenant", row.tenant, ESTIMATED, row.day)] += charge.usd
            if charge.unpriced_requests:
                gains[Item("tenant", row.tenant, UNPRICED_REQUESTS, row.day)] += charge.unpriced_requests
    return gains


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
        checks_all: Compare the whole books with the shares.
        sends_all: The store needs every share of the month.
        refuses: The store is down, and no request may leave without it.
        credited: The amounts of this writer's shares so far, which outlast the loss of the file.
    """

    prefix: str
    writer: str
    version: int
    received: list[Share]
    reservations: dict[int, list[Reservation]]
    checks_all: bool
    sends_all: bool
    refuses: bool
    credited: Mapping[Item, float] = field(default_factory=dict)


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
        rows = [(*self._key, *item, *rest) for item, *rest in self._sharing.received]
        if rows:
            self._database.executemany(_UPSERT, rows)

    def spent_elsewhere(self, tenants: Iterable[str]) -> dict[Item, float]:
        """Return what other files have booked for all upstreams and accounts, and for *tenants*."""
        rows: list[sqlite3.Row] = []
        for kind in ("upstream", "account"):  # `IN` would build a temporary table
            rows += self._database.execute(_SUMS.format("kind = ?"), (*self._key, kind))
        for tenant in tenants:
            rows += self._database.execute(_SUMS.format("kind = 'tenant' AND name = ?"), (*self._key, tenant))
        # Nothing in the store can cancel this file's own spend.
        return {Item(*names): amount for *names, amount in rows if amount > ROUNDING_USD}

    def uncredited(self, books: Mapping[Item, float]) -> dict[Item, float]:
        """Return the part of the month's whole *books* that is in no share yet."""
        return self._less_credited(books, "writer = ''")

    def uncredited_accounts(self, books: Mapping[Item, float]) -> dict[Item, float]:
        """Like `uncredited`, but only for the accounts, so that the number of tenants does not matter."""
        accounts = {item: usd for item, usd in books.items() if item.kind == "account"}
        return self._less_credited(accounts, "kind = 'account' AND writer = ''")

    def _less_credited(self, books: Mapping[Item, float], condition: str) -> dict[Item, float]:
        gains = defaultdict(float, books)
        for *names, negative in self._database.execute(_SUMS.format(condition), self._key):
            gains[Item(*names)] += negative
        return gains

    def credit(self, gains: Mapping[Item, float]) -> list[Share]:
        """Add *gains* to this writer's shares, and return the shares to send."""
        writer = self._sharing.writer
        version = self._sharing.version
        changed = []
        rows = []
        for item, gain in gains.items():
            if abs(gain) > ROUNDING_USD:
                amount = self._sharing.credited.get(item, 0.0) + gain
                changed.append(Share(item, writer, version, amount))
                rows.append((*self._key, *item, writer, version, amount))
                rows.append((*self._key, *item, "", 0, -gain))
        self._database.executemany(_UPSERT, rows)
        if not self._sharing.sends_all:
            return changed
        stored = self._database.execute(_MONTH + " AND writer != ''", self._key)
        return [Share(Item(*row[:4]), *row[4:]) for row in stored]
