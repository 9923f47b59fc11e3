"""The usage file's record of an outage of the store, during which it may spend a share of what was left.

store_files      by key prefix, how many usage files the store last counted; 0 if this one never reached it
outage           by key prefix, what this file has booked since the outage began
outage_reserved  by key prefix, the USD reserved for other gateways' requests in flight at its start

They are in the file, so that its workers spend one share together and a restart changes nothing. They are
created on first use. Everything here blocks.
"""

from collections import defaultdict
from typing import TYPE_CHECKING, Final

from edge.money.caps import Costs, Outage, Reservation, Spend, settled
from edge.money.shares import Item, Sharing, gains_from, item_of
from edge.money.storage.charges import Entries

if TYPE_CHECKING:
    import sqlite3

    from edge.money.prices.tariffs import Scope

_DAILY_USD: Final = """(
    prefix TEXT, kind TEXT, name TEXT, detail TEXT, day TEXT, usd REAL,
    PRIMARY KEY (prefix, kind, name, detail, day)
) WITHOUT ROWID"""
_TABLES: Final = (
    "store_files (prefix TEXT PRIMARY KEY, files INTEGER) WITHOUT ROWID",
    f"outage {_DAILY_USD}",
    f"outage_reserved {_DAILY_USD}",
)
# A file that was shared before it had these tables knows of no other, until the store has counted them.
_FIRST_COUNT: Final = (
    "INSERT OR IGNORE INTO store_files SELECT ?1, EXISTS (SELECT 1 FROM shares WHERE prefix = ?1)"
)
_ADD: Final = """
    INSERT INTO outage VALUES (?, ?, ?, ?, ?, ?)
    ON CONFLICT (prefix, kind, name, detail, day) DO UPDATE SET usd = usd + excluded.usd
"""
_SPENT: Final = "SELECT kind, name, detail, day, usd FROM outage WHERE prefix = ? AND day >= ?"
# Each worker reports the same requests.
_RESERVE: Final = """
    INSERT INTO outage_reserved VALUES (?, ?, ?, ?, ?, ?)
    ON CONFLICT (prefix, kind, name, detail, day) DO UPDATE SET usd = max(usd, excluded.usd)
"""
_RESERVED: Final = "SELECT kind, name, detail, day, usd FROM outage_reserved WHERE prefix = ? AND day >= ?"


class OutageTable:
    """Access to these tables within the caller's transaction. Create it before that adds any shares."""

    def __init__(self, database: sqlite3.Connection, sharing: Sharing, today: str) -> None:
        self._database = database
        self._prefix = sharing.prefix
        self._today = today
        for table in _TABLES:
            database.execute(f"CREATE TABLE IF NOT EXISTS {table}")
        database.execute(_FIRST_COUNT, (self._prefix,))
        count = "SELECT files FROM store_files WHERE prefix = ?"
        (self._files,) = database.execute(count, (self._prefix,)).fetchone()
        self._is_down = self._follow(sharing)

    def _follow(self, sharing: Sharing) -> bool:
        """Adopt the store's count of files, and return whether the outage lasts.

        A store that has just returned may not have heard from every gateway. So the outage ends, and the
        count falls, only once it has, or has had the time to.
        """
        if sharing.files is None:
            return True
        if sharing.files < self._files and not sharing.has_counted_all:
            return self._database.execute(f"{_SPENT} LIMIT 1", (self._prefix, "")).fetchone() is not None
        if sharing.files != self._files:
            self._files = sharing.files
            self._database.execute(
                "UPDATE store_files SET files = ? WHERE prefix = ?", (self._files, self._prefix)
            )
        self._database.execute("DELETE FROM outage WHERE prefix = ?", (self._prefix,))
        self._database.execute("DELETE FROM outage_reserved WHERE prefix = ?", (self._prefix,))
        return False

    def set_aside(self, cut_off: list[Reservation]) -> None:
        """Record the USD that other gateways had reserved for requests in flight when the store went down.

        Those requests will still be billed, so this gateway must not spend that money during the outage.
        """
        unbooked: dict[Item, float] = defaultdict(float)
        for each in cut_off:
            if not each.since:
                unbooked[item_of(each.scope, each.day)] += max(0.0, each.reserved_usd - each.charged_usd)
        for item, usd in unbooked.items():
            self._database.execute(_RESERVE, (self._prefix, *item, usd))

    def add(self, booked: Entries) -> None:
        """Count the USD in *booked* towards this file's share, if the store is down."""
        if not self._is_down:
            return
        for item, usd in gains_from(self._today[:7], booked).items():
            if item.kind == "upstream" or not item.detail:
                self._database.execute(_ADD, (self._prefix, *item, usd))

    def read(self, running: list[Reservation]) -> Outage | None:
        """Return the outage, without the estimates for the *running* requests, or None if there is none."""
        if not self._is_down:
            return None
        spent = settled(self._costs(_SPENT), running)
        return Outage(self._files, self._by_scope(spent), self._by_scope(self._costs(_RESERVED)))

    def _costs(self, query: str) -> Costs:
        costs: Costs = defaultdict(float)
        for kind, name, detail, day, usd in self._database.execute(query, (self._prefix, self._today[:7])):
            costs[day, Item(kind, name, detail, day).scope] += max(0.0, usd)
        return costs

    def _by_scope(self, costs: Costs) -> dict[Scope, Spend]:
        totals: dict[Scope, Spend] = defaultdict(Spend)
        for (day, scope), usd in costs.items():
            before = totals[scope]
            totals[scope] = Spend(before.day + (usd if day >= self._today else 0.0), before.month + usd)
        return totals
