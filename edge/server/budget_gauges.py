"""Export the spend and the budget of the tenants that are nearest to their limits.

A background task reads them from the usage files, over a connection of its own. No request waits for that.
"""

import asyncio
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from edge.filters.usage.filter import Usage
from edge.money.periods import day_of
from edge.money.prices.tariffs import TenantBudgets
from edge.money.storage.usage_file import UsageFileError
from edge.money.tenant_standings import Standing, nearest_to_limits, read_tenant_spend
from edge.server.runtime_config import RuntimeConfig
from edge.server.spend_report import Samples, cap_samples, spend_samples
from edge.telemetry.metrics import MAX_TENANTS, EdgeMetrics

_INTERVAL_S: Final = 1.0
_IDLE_INTERVALS: Final = 30  # spend at an upstream that this gateway lacks shows in no statement
_PAUSE_PER_READ: Final = 50  # so that a file with very many tenants takes 2 % of a core


class _Source(NamedTuple):
    file: Path
    budgets: TenantBudgets
    prefix: str | None


class BudgetGauges:
    """Supplies the Prometheus gauges of tenants' spend and budgets."""

    def __init__(self, wall: Callable[[], float], metrics: EdgeMetrics) -> None:
        self._wall = wall
        self._label = metrics.tenant
        self._filters: list[Usage] = []
        self._sources: list[_Source] = []
        self._standings: list[Standing] = []
        metrics.tenant_spending = self._read_spending
        metrics.tenant_caps = self._read_caps

    def follow(self, config: RuntimeConfig) -> None:
        """Adopt the budgets, usage files and store of *config*."""
        prefix = None if config.store is None else config.store[1].settings.options.key_prefix
        self._filters = [usage for usage in config.filters(Usage) if usage.budgets.are_set]
        self._sources = []
        for usage in self._filters:
            if usage.journal.file is not None:
                source = _Source(usage.journal.file, usage.budgets, prefix)
                if source not in self._sources:  # listeners may share a filter
                    self._sources.append(source)

    async def run(self) -> None:
        """Read the tenants again after each change of spend, day or configuration, until cancelled."""
        seen: object = None
        intervals = 0
        while True:
            await asyncio.sleep(_INTERVAL_S)
            today = day_of(self._wall())
            state = (today, self._sources, [usage.journal.statement.spend for usage in self._filters])
            intervals += 1
            if state == seen and (intervals < _IDLE_INTERVALS or not self._sources):
                continue
            try:
                standings, cpu_s = await asyncio.to_thread(_read_standings, self._sources, today)
            except UsageFileError:  # the saver logs it
                continue
            seen, intervals = state, 0
            self._standings = standings
            self._label.values = {each.tenant for each in standings}
            await asyncio.sleep(max(0.0, cpu_s * _PAUSE_PER_READ - _INTERVAL_S))

    def _read_spending(self) -> Samples:
        values: Samples = {}
        for each in self._standings:
            values |= spend_samples((each.tenant,), each.spend)
        return values

    def _read_caps(self) -> Samples:
        values: Samples = {}
        for each in self._standings:
            values |= cap_samples((each.tenant,), each.budget)
        return values


def _read_standings(sources: list[_Source], today: str) -> tuple[list[Standing], float]:
    """Return the tenants to export, and the CPU seconds that reading them took. Blocks."""
    began = time.thread_time()
    found: list[Standing] = []
    for file, budgets, prefix in sources:
        found += nearest_to_limits(read_tenant_spend(file, today, prefix), budgets, MAX_TENANTS)
    # Of a tenant's budgets in several filters, the one that is nearest to its end counts.
    by_tenant: dict[str, Standing] = {}
    for each in sorted(found, key=lambda standing: standing.used, reverse=True):
        by_tenant.setdefault(each.tenant, each)
    return list(by_tenant.values())[:MAX_TENANTS], time.thread_time() - began
