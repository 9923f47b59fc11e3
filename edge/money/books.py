"""Read a month of the usage file's own spend as daily totals for each upstream, account and tenant.

These totals, called the file's books, are what gateways share through the store. Every function blocks.
"""

from collections import defaultdict
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from edge.money.caps import Costs, paying_accounts
from edge.money.prices.tariffs import ANY_EXTERNAL, Payee
from edge.money.shares import ESTIMATED, UNPRICED_REQUESTS, Item, item_of
from edge.money.storage.usage_file import DRIFT_USD, ESTIMATED_BASES

if TYPE_CHECKING:
    import sqlite3

TENANT_AMOUNTS: Final = {
    "": "total(usd) FROM usage WHERE 1",
    ESTIMATED: f"total(usd) FROM charges WHERE basis IN {ESTIMATED_BASES}",
    UNPRICED_REQUESTS: "total(requests) FROM unpriced WHERE 1",
}
"""The SQL fragments that sum a tenant's USD, its estimated USD and its unpriced requests.

Each is keyed by the `Item.detail` value that names that kind of total.
"""

_DAILY_SUMS: Final = """
    SELECT period, source, name, detail, owner, amount FROM sums
    WHERE period BETWEEN ? AND ? AND source IN ('usage', 'spending', 'charges')
"""


def read_books(database: sqlite3.Connection, month: str, payees: Mapping[Payee, str]) -> dict[Item, float]:
    """Return this usage file's own daily spend in *month*, for all upstreams, accounts and tenants.

    This reads every row of the month.
    """
    books = read_upstream_books(database, month, payees)
    for detail, amounts in TENANT_AMOUNTS.items():
        query = f"SELECT day, tenant, {amounts} AND day BETWEEN ? AND ? GROUP BY day, tenant"
        for day, tenant, amount in database.execute(query, (month, f"{month}-31")):
            books[Item("tenant", tenant, detail, day)] = amount
    return books


def read_upstream_books(
    database: sqlite3.Connection, month: str, payees: Mapping[Payee, str]
) -> dict[Item, float]:
    """Return the month's daily USD for all upstreams and their accounts.

    *payees* maps each configured upstream to its account.
    """
    by_model: dict[tuple[str, str], float] = {}
    by_payee: Costs = {}
    accounts: dict[Payee, set[str]] = defaultdict(set)
    for day, source, model, billed_as, account, usd in database.execute(_DAILY_SUMS, (month, f"{month}-31")):
        if source == "usage":
            by_model[day, model] = usd
        elif source == "spending":
            by_payee[day, Payee(model, billed_as)] = usd
        elif account:
            accounts[Payee(model, billed_as)].add(account)
    books: dict[Item, float] = defaultdict(float)
    for (day, payee), usd in upstream_costs(by_payee, by_model).items():
        if isinstance(payee, Payee):
            books[item_of(payee, day)] = usd
            for payer in paying_accounts(payee, payees, accounts):
                books[item_of(payer, day)] += usd
    return dict(books)


def upstream_costs(by_payee: Costs, by_model: Mapping[tuple[str, str], float]) -> Costs:
    """Return the USD paid to each upstream on each day.

    Spend that another program has added to the totals alone goes to the model's ANY_EXTERNAL payee.
    """
    costs: Costs = {}
    without_payee = defaultdict(float, by_model)
    for (day, payee), usd in by_payee.items():
        if isinstance(payee, Payee) and usd > 0:
            costs[day, payee] = usd
            without_payee[day, payee.model] -= usd
    for (day, model), usd in without_payee.items():
        if usd > DRIFT_USD:
            key = (day, Payee(model, ANY_EXTERNAL))
            costs[key] = costs.get(key, 0.0) + usd
    return costs
