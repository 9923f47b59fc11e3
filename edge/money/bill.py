"""Build the spend report by tenant and upstream for all gateways that share a store.

It is read from one gateway's usage file. Every function blocks.
"""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from edge.money.books import read_books
from edge.money.runs import credit_run
from edge.money.shares import ESTIMATED, UNPRICED_REQUESTS, Item, ShareTable, Sharing, for_all_gateways
from edge.money.storage.usage_file import DRIFT_USD, ROUNDING_USD, Amounts
from grid.contract.names import limited_name

if TYPE_CHECKING:
    import sqlite3


class MonthAmounts(NamedTuple):
    """One month's daily spend totals in three parts, which `for_all_gateways` adds up.

    The parts are this usage file's own spend, other gateways' spend, and the corrections made by `reprice`.
    """

    own: dict[Item, float]
    elsewhere: dict[Item, float]
    corrections: dict[Item, float]


@dataclass(slots=True)
class Bill:
    """A report of the spend at all gateways that share a store, by tenant and by upstream.

    The day in each key is an empty string unless the report is daily.

    Attributes:
        tenants: The amounts by day and tenant. Only the USD, estimated USD and unpriced requests are set.
        upstreams: The USD by day, model and `billed_as`.
        shared_months: The months for which the report covers all gateways.
        own_months: The months for which only this file's spend is known.
        is_current: True if the store was asked for this report. Otherwise the report is as of the usage
            file's last sync with the store.
    """

    tenants: dict[tuple[str, str], Amounts] = field(default_factory=lambda: defaultdict(Amounts))
    upstreams: dict[tuple[str, str, str], float] = field(default_factory=lambda: defaultdict(float))
    shared_months: list[str] = field(default_factory=list)
    own_months: list[str] = field(default_factory=list)
    is_current: bool = False

    def add(self, day: str, item: Item, amount: float) -> None:
        if item.kind == "upstream":
            self.upstreams[day, item.name, item.detail] += amount
        elif item.kind == "tenant":
            amounts = self.tenants[day, limited_name(item.name)]
            if item.detail == ESTIMATED:
                amounts.estimated_usd += amount
            elif item.detail == UNPRICED_REQUESTS:
                amounts.unpriced_requests += round(amount)
            elif not item.detail:
                amounts.usd += amount


def read_bill(scratch: sqlite3.Connection, prefix: str, since: str, until: str, *, daily: bool) -> Bill:
    """Return all gateways' spend by tenant and upstream, for the days from *since* through *until*.

    *scratch* is a temporary copy of the usage file, which this may change. *prefix* is the store's key
    prefix.
    """
    bill = Bill()
    for month in known_months(scratch, since, until):
        (bill.shared_months if is_shared(scratch, prefix, month) else bill.own_months).append(month)
        for item, amount in for_all_gateways(*read_month(scratch, prefix, month)).items():
            if since <= item.day <= until and amount > ROUNDING_USD:
                bill.add(item.day if daily else "", item, amount)
    return bill


def read_month(database: sqlite3.Connection, prefix: str, month: str) -> MonthAmounts:
    """Return a month's spend in three parts: this usage file's, other gateways', and corrections.

    The file may have received the month's records from the store without having sent its own spend yet. The
    amounts are then computed as if it had sent it. The changes needed for that are rolled back, because only
    the file's gateway may make them.
    """
    own = read_books(database, month, {})
    table = ShareTable(database, Sharing(prefix), month)
    database.execute("SAVEPOINT joined")
    if is_shared(database, prefix, month) and not table.has_own_books():
        credit_run(database, month, own)
        table.adopt_runs()
    amounts = MonthAmounts(own, table.spent_elsewhere(), table.corrections())
    database.execute("ROLLBACK TO joined")
    return amounts


def known_months(database: sqlite3.Connection, since: str, until: str) -> list[str]:
    """Return the months from the day *since* through *until* in which any usage is known."""
    months = database.execute(
        "SELECT DISTINCT substr(period, 1, 7) FROM sums WHERE source NOT IN ('members', 'renames') ORDER BY 1"
    )
    return [month for (month,) in months if since[:7] <= month <= until]


def is_shared(database: sqlite3.Connection, prefix: str, month: str) -> bool:
    """Return whether the file has any records for *month* from the store with the key *prefix*.

    The records are shares (each process's spend totals) or breakdowns (their details). Charges of 0 USD have
    only breakdowns.
    """
    query = """
        SELECT EXISTS (SELECT 1 FROM shares WHERE prefix = :prefix AND month = :month)
        OR EXISTS (SELECT 1 FROM breakdowns WHERE prefix = :prefix AND day BETWEEN :month AND :month || '-31')
    """
    return bool(database.execute(query, {"prefix": prefix, "month": month}).fetchone()[0])


def last_prefix(database: sqlite3.Connection) -> str | None:
    """Return the store key prefix of the latest day of shared spend in the usage file.

    Returns None if the file has no spend totals that were shared through a store.
    """
    query = "SELECT prefix FROM shares WHERE prefix != '' ORDER BY day DESC LIMIT 1"
    (prefix,) = database.execute(query).fetchone() or (None,)
    return None if prefix is None else str(prefix)


def involves_other_gateways(database: sqlite3.Connection, day: str, model: str) -> bool:
    """Return whether the usage file has other gateways' spend or a shared correction for a model's day."""
    query = """
        SELECT 1 FROM sums WHERE period = ? AND source IN ('shares', 'corrections')
            AND kind = 'upstream' AND name = ? AND abs(amount) > ?
    """
    return database.execute(query, (day, model, DRIFT_USD)).fetchone() is not None
