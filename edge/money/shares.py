"""The usage file's `shares` table: a local copy of the spend of every gateway that uses the same store.

Each process is a *writer* with a random name. A transaction credits its writer with what it books. Only that
writer changes this *share*, and each change raises its version. So anyone may send any share to the store,
any number of times, and the highest version wins.

The file also records how much of its own books is in shares, as a negative share without a writer. The sum of
all rows is therefore what was spent elsewhere. That record travels with the file, so a copy or a restored
backup counts nothing twice, and a lost file's spend stays in the shares. Comparing the record with the whole
books finds what no writer has booked, such as the requests of a release without shares.

Functions that take a database block.
"""

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import field
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple

from pydantic import Field, FiniteFloat

from edge.money.caps import Reservation
from edge.money.prices.tariffs import Payee, Payer, Scope
from edge.money.storage.charges import Entries
from edge.money.storage.schema import CORRECTION
from edge.money.storage.usage_file import ESTIMATED_BASES, ROUNDING_USD
from praxis_frozen import Frozen

if TYPE_CHECKING:
    import sqlite3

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
    ON CONFLICT (prefix, month, kind, name, detail, day, writer) DO UPDATE SET
        version = excluded.version, amount = excluded.amount
    WHERE excluded.version > version
"""
_PRUNE: Final = """
    DELETE FROM shares WHERE prefix = :prefix
        AND month < (SELECT max(month) FROM shares WHERE prefix = :prefix AND month < :month)
"""


NO_STORE: Final = ""
"""The empty key prefix, under which a file keeps its own records apart from any store's.

`edge.money.runs` keeps shares under it for a future store.
"""
ESTIMATED: Final = "estimated"
UNPRICED_REQUESTS: Final = "unpriced"
PAID_THROUGH: Final = "paid_through"
"""The `Item.kind` of a record that says which vendor account has paid an upstream.

The item's `name` is the account, and its `detail` is the upstream's `Payee` as JSON.
"""
SENT_AS: Final = "sent_as"
"""The `Item.kind` of a record that says under which name an upstream's model was paid for on one day.

The item's `name` is that name, and its `detail` is the day and the upstream's `Payee` as JSON.
"""


class Item(NamedTuple):
    """The key of one daily total that gateways add up, such as a tenant's USD on one day.

    Its values are stored in the usage file.

    Attributes:
        kind: `upstream`, `account` or `tenant`. PAID_THROUGH and SENT_AS records and breakdowns reuse this
            key, with kinds of their own.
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
        """The upstream, account or tenant that the amount belongs to."""
        if self.kind == "upstream":
            return Payee(self.name, self.detail)
        return Payer("account" if self.kind == "account" else "tenant", self.name)


def item_of(scope: Scope, day: str) -> Item:
    """Return the key of the daily USD total of an upstream, account or tenant on *day*."""
    if isinstance(scope, Payee):
        return Item("upstream", scope.model, scope.billed_as, day)
    return Item(scope.kind, scope.name, "", day)


def gains_from(month: str, *booked: Entries) -> dict[Item, float]:
    """Return what the *booked* entries add to each upstream's, account's and tenant's daily totals.

    Only the days of *month* count.
    """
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
    """One process's part of a daily total that the gateways of a store add up.

    The *writer* names the process. The amount can be negative, if that process found that a correction had
    lowered the usage file's totals.
    """

    item: Item
    writer: Annotated[str, Field(min_length=1)]
    version: Annotated[int, Field(ge=0, lt=2**53)]
    amount: FiniteFloat


class Breakdown(NamedTuple):
    """One process's usage by model for one API key and day, encoded for the store.

    It is versioned like a share: see `edge.money.breakdowns`.
    """

    item: Item
    writer: Annotated[str, Field(min_length=1)]
    version: Annotated[int, Field(ge=0, lt=2**53)]
    text: str


def paid_through(account: str, payee: Payee, month: str) -> Share:
    """Return the record that tells other gateways that *account* has paid the upstream *payee* in *month*.

    Every gateway builds the same record.
    """
    return Share(Item(PAID_THROUGH, account, json.dumps(payee), f"{month}-01"), "any", 0, 1.0)


def sent_as(day: str, payee: Payee, name: str) -> Share:
    """Return a record for other gateways: on *day*, requests to *payee* had the model name *name*."""
    return Share(Item(SENT_AS, name, json.dumps([day, *payee]), f"{day[:7]}-01"), "any", 0, 1.0)


def names_sent(records: Iterable[Share | Breakdown], day: str) -> dict[Payee, set[str]]:
    """Return the names that each upstream's model had on *day*, by the `sent_as` records among *records*."""
    names = defaultdict(set)
    for record in records:
        item = record.item
        if item.kind == SENT_AS:
            with suppress(ValueError, TypeError):  # a damaged share
                used_on, model, billed_as = json.loads(item.detail)
                if used_on == day:
                    names[Payee(model, billed_as)].add(item.name)
    return dict(names)


def for_all_gateways[Key](
    own: Mapping[Key, float], elsewhere: Mapping[Key, float], corrections: Mapping[Key, float]
) -> dict[Key, float]:
    """Add up this file's amounts, other gateways' amounts and corrections, by key.

    Negative amounts from elsewhere are ignored, so only a correction can cancel a file's own spend.
    """
    whole = dict(own)
    for key, amount in elsewhere.items():
        if amount > ROUNDING_USD:
            whole[key] = whole.get(key, 0.0) + amount
    for key, amount in corrections.items():
        whole[key] = whole.get(key, 0.0) + amount
    return {key: max(0.0, amount) for key, amount in whole.items()}


class Sharing(Frozen):
    """The inputs that a usage file transaction needs to share spend with other gateways through the store.

    Attributes:
        prefix: The store's `key_prefix`. Shares of another prefix are neither counted nor sent.
        writer: The random name under which this process's shares are stored.
        version: The version for the shares that change, higher than in any earlier transaction of this
            process.
        received: The shares that have arrived since the last transaction.
        reservations: The reservations of other processes, by the ID of their liveness lock.
        checks_all: True to compare all of the file's totals for the month with its shares, to find unshared
            spend.
        sends_all: True if the store needs every share of the month, and not only the changed ones.
        refuses: True if the store is down and the configuration then refuses paid requests that are under a
            cap.
        credited: The amounts of this writer's shares so far, which outlast the loss of the file.
        checks_upstreams: True to compare the upstreams' totals with the shares, and all totals if those
            differ.
        unnamed_changes: The value of `unnamed_changes` in the last transaction's result.
        files: How many usage files the store has seen lately, or None if it is down.
        has_counted_all: True if the store has been up long enough to have seen every file.
        cut_off: The last known reservations of other processes, in the first transaction of an outage.
    """

    prefix: str
    writer: str = ""
    version: int = 0
    received: list[Share | Breakdown] = field(default_factory=list)
    reservations: dict[int, list[Reservation]] = field(default_factory=dict)
    checks_all: bool = False
    sends_all: bool = False
    refuses: bool = False
    credited: Mapping[Item, float] = field(default_factory=dict)
    checks_upstreams: bool = False
    unnamed_changes: float = 0.0
    files: int | None = 1
    has_counted_all: bool = False
    cut_off: dict[int, list[Reservation]] = field(default_factory=dict)


class ShareTable:
    """Access to one month of the `shares` table, within the caller's transaction.

    A share is one process's part of a daily total that the gateways of a store add up.
    """

    def __init__(self, database: sqlite3.Connection, sharing: Sharing, month: str) -> None:
        self._database = database
        self._sharing = sharing
        self._key = (sharing.prefix, month)

    def has_own_books(self) -> bool:
        """Return whether any of this usage file's own spend for the month has been recorded as shares."""
        return self._database.execute(_MONTH + " AND writer = '' LIMIT 1", self._key).fetchone() is not None

    def adopt_runs(self) -> None:
        """Copy the spend that this file recorded without a store into the shares that go to the store.

        Nothing happens if those shares already include some of the file's spend for this month.
        """
        if not self.has_own_books():
            self._database.execute(_COPY, (*self._key, NO_STORE))

    def prune(self) -> None:
        """Delete the shared spend records of months before the previous recorded month.

        That month is kept because a wrong clock may return to it.
        """
        self._database.execute(_PRUNE, {"prefix": self._key[0], "month": self._key[1]})

    def merge(self, received: Iterable[Share | Breakdown]) -> None:
        """Save the spend shares *received* from the store, where they are newer than the usage file's."""
        rows = [(*self._key, *each.item, *each[1:]) for each in received if isinstance(each, Share)]
        if rows:
            self._database.executemany(_UPSERT, rows)

    def read(self) -> list[Share]:
        """Return the month's spend shares: each gateway process's part of each daily total."""
        stored = self._database.execute(_MONTH + " AND writer != ''", self._key)
        return [Share(Item(*row[:4]), *row[4:]) for row in stored]

    def spent_elsewhere(self) -> dict[Item, float]:
        """Return the month's daily totals that other usage files have booked, without corrections."""
        return self._add_to({}, f"writer NOT GLOB '{CORRECTION}*'")

    def corrections(self) -> dict[Item, float]:
        return self._add_to({}, f"writer GLOB '{CORRECTION}*'")

    def uncredited(self, books: Mapping[Item, float]) -> dict[Item, float]:
        """Return this file's daily totals, *books*, minus the spend already recorded as shares."""
        return self._add_to(books, "writer = ''")

    def uncredited_of_kind(self, kind: str, books: Mapping[Item, float]) -> dict[Item, float]:
        """Return the daily totals of one *kind* in *books*, minus the spend already recorded as shares.

        *kind* is `upstream` or `account`. Unlike `uncredited`, this does not slow down with the number of
        tenants.
        """
        of_kind = {item: usd for item, usd in books.items() if item.kind == kind}
        return self._add_to(of_kind, "kind = ? AND writer = ''", kind)

    def _add_to(self, books: Mapping[Item, float], condition: str, *values: str) -> dict[Item, float]:
        sums = defaultdict(float, books)
        for *names, amount in self._database.execute(_SUMS.format(condition), (*self._key, *values)):
            sums[Item(*names)] += amount
        return sums

    def credit(self, gains: Mapping[Item, float]) -> list[Share]:
        """Add the amounts in *gains* to this process's shares, and return the shares that changed."""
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
        return changed
