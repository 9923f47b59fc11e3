"""Find the tenants that are nearest to their budgets, for the metrics that warn of a budget's end."""

import heapq
import math
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from edge.config.spending import Caps
from edge.money.caps import Spend
from edge.money.prices.tariffs import PROBES, TenantBudgets
from edge.money.shares import for_all_gateways
from edge.money.storage.connection import reading
from edge.money.storage.schema import CORRECTION
from grid.contract.names import limited_name

if TYPE_CHECKING:
    import sqlite3

_OWN: Final = """
    SELECT tenant, day = :today, total(usd) FROM usage
    WHERE day BETWEEN :month AND :month || '-31' AND usd != 0 GROUP BY 1, 2
"""
_SHARED: Final = f"""
    SELECT name, day = :today, writer GLOB '{CORRECTION}*', total(amount) FROM shares
    WHERE prefix = :prefix AND month = :month AND kind = 'tenant' AND detail = '' GROUP BY 1, 2, 3
"""  # noqa: S608 - only a constant is inserted

type _Amounts = dict[tuple[str, bool], float]
"""USD by tenant, and by whether they were spent today or earlier in the month."""


class Standing(NamedTuple):
    """What a tenant has spent, beside its budget."""

    tenant: str
    spend: Spend
    budget: Caps

    @property
    def used(self) -> float:
        """The fraction of the tighter limit that is spent."""
        return _used(self.spend, self.budget.usd_per_day, self.budget.usd_per_month)


def nearest_to_limits(spend: Mapping[str, Spend], budgets: TenantBudgets, most: int) -> list[Standing]:
    """Return at *most* that many tenants with a budget, beginning with the one that has used the most of it.

    A tenant counts if it has *spend*, or if *budgets* name it.
    """
    named = {*budgets.per_day, *budgets.per_month} - {"default"}
    ranked = []
    for tenant in named.union(spend) - {PROBES}:
        per_day, per_month = budgets.limits_of(tenant)
        if per_day is not None or per_month is not None:
            ranked.append((-_used(spend.get(tenant, Spend()), per_day, per_month), tenant))
    nearest = [tenant for _, tenant in heapq.nsmallest(most, ranked)]
    return [Standing(tenant, spend.get(tenant, Spend()), budgets.of(tenant)) for tenant in nearest]


def _used(spend: Spend, per_day: float | None, per_month: float | None) -> float:
    return max(_fraction(spend.day, per_day), _fraction(spend.month, per_month))


def _fraction(usd: float, limit: float | None) -> float:
    if limit is None or usd <= 0:
        return 0.0
    return usd / limit if limit else math.inf


def read_tenant_spend(file: Path, today: str, prefix: str | None) -> dict[str, Spend]:
    """Return each tenant's spend in the month of *today*, with the estimates for running requests.

    With the key *prefix* of a store, it covers all gateways. Blocks, and raises UsageFileError.
    """
    with reading(file) as database:
        amounts = {} if database is None else _read_amounts(database, today, prefix)
    spend = {}
    for tenant, _ in amounts:
        today_usd = amounts.get((tenant, True), 0.0)
        spend[tenant] = Spend(today_usd, today_usd + amounts.get((tenant, False), 0.0))
    return spend


def _read_amounts(database: sqlite3.Connection, today: str, prefix: str | None) -> _Amounts:
    names = {"today": today, "month": today[:7], "prefix": prefix}
    database.execute("BEGIN")  # so that both queries see the same requests
    own_rows = database.execute(_OWN, names).fetchall()
    shared_rows = database.execute(_SHARED, names).fetchall()
    database.execute("COMMIT")
    own: _Amounts = defaultdict(float)
    elsewhere: _Amounts = defaultdict(float)
    corrections: _Amounts = defaultdict(float)
    for tenant, is_today, usd in own_rows:
        own[limited_name(tenant), bool(is_today)] += usd
    for tenant, is_today, is_correction, usd in shared_rows:
        amounts = corrections if is_correction else elsewhere
        amounts[limited_name(tenant), bool(is_today)] += usd
    return for_all_gateways(own, elsewhere, corrections)
