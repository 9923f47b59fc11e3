"""Turn the growing totals of gateway processes into new spend.

A process reports under a random source ID. The ledger holds the last report of each source beside the totals
that include it, and only the difference is added. Both are stored in one status write, so a new leader that
starts from any stored ledger, however old, counts nothing twice.
"""

import hashlib
from collections import Counter
from collections.abc import Collection, Container, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from grid.contract.names import limited_name
from grid.contract.status import SpendReport
from grid.crd.network_policies import BudgetPeriod
from grid.crd.spend import SpendSource
from grid.mesh.spend_codec import ALL_TIME, SpendKey
from grid.reconcile.decide.budgets.periods import LAG_S, period_at

# These keep a status well within the API server's object size limit.
MAX_SOURCES: Final = 256
MAX_ENTRIES: Final = 8_192


@dataclass
class SourceTable:
    """The last spend report of each gateway process (source), as one reconcile updates them.

    Attributes:
        sources: The reports by source ID, with the longest idle first.
        tenants: The tenants whose spend is counted.
        periods: The kind of budget period of each tenant that has one.
        now: The current time in Unix seconds.
    """

    sources: dict[str, SpendSource]
    forgotten_before: int
    tenants: Collection[str]
    periods: Mapping[str, BudgetPeriod]
    now: float

    def collect(self, reports: Sequence[SpendReport]) -> dict[str, Counter[SpendKey]]:
        """Record the gateways' reports, and return the new spend in each, by source ID.

        A report that does not fit in the ledger is left out. The first report of a process that the ledger
        may have dropped earlier counts as no new spend.
        """
        added: dict[str, Counter[SpendKey]] = {}
        live = {report.source for report in reports}
        for report in reports:
            if (amounts := self._record(report, live)) is not None:
                added.setdefault(report.source, Counter()).update(amounts)
        while not _fits(self.sources.values()):
            self.forget(min(self.sources, key=live.__contains__))
        return added

    def forget(self, source: str) -> None:
        self.forgotten_before = max(self.forgotten_before, self.sources.pop(source).started_at + 1)

    def _record(self, report: SpendReport, live: Container[str]) -> dict[SpendKey, int] | None:
        known = self.sources.get(report.source)
        seen = known.micro_usd if known else {}
        listed = {limited_name(tenant): tenant for tenant in sorted(self.tenants) if "@" in tenant}
        spent = Counter[str]()
        for name, amount in report.micro_usd.items():
            spent[name if name in self.tenants else listed.get(limited_name(name), name)] += amount
        grown = {
            tenant: amount
            for tenant, amount in spent.items()
            if (tenant in self.tenants or tenant in seen) and amount > seen.get(tenant, 0)
        }
        may_be_forgotten = known is None and report.started_at < self.forgotten_before
        # Without a baseline of zero, such a process's first spend would become its baseline.
        needs_baseline = may_be_forgotten and not any(report.micro_usd.values())
        known_stamp = (known.read_on, known.tenants_hash) if known else (None, None)
        if not grown and not needs_baseline and self._stamp == known_stamp:
            return {}
        others = [each for name, each in self.sources.items() if name in live and each is not known]
        if not _fits(others, max(1, len({**seen, **grown}))):
            return None
        self.sources.pop(report.source, None)
        self.sources[report.source] = SpendSource(
            source=report.source,
            started_at=report.started_at,
            micro_usd={**seen, **grown},
            read_on=self._stamp[0],
            tenants_hash=self._stamp[1],
        )
        if may_be_forgotten:
            # This process may have been counted and then dropped from the ledger. Its report only sets a
            # baseline, so that no spend counts twice.
            return {}
        return {
            (period, tenant): amount - seen.get(tenant, 0)
            for tenant, amount in grown.items()
            for period in (ALL_TIME, *self._certain_period(tenant, report, known))
        }

    def _certain_period(self, tenant: str, report: SpendReport, known: SpendSource | None) -> tuple[str, ...]:
        """Return the name of the tenant's budget period, if all of its new spend certainly falls in it.

        The result is a tuple with that one name, or an empty tuple.
        """
        if tenant not in self.periods:
            return ()
        period = period_at(self.periods[tenant], self.now - LAG_S)
        has_baseline = (
            known is not None
            and known.read_on is not None
            and known.read_on in period
            and (tenant in known.micro_usd or known.tenants_hash == self._stamp[1])
        )
        return (period.name,) if has_baseline or report.started_at >= period.start else ()

    @cached_property
    def _stamp(self) -> tuple[int | None, str | None]:
        """The UTC day and the hash of the tenants with budget periods, to store with a report read now.

        They become the report's `read_on` and `tenants_hash`, and both are None if no tenant has a period.
        Recording only the day keeps status writes rare.
        """
        if not self.periods:
            return None, None
        return period_at("daily", self.now - LAG_S).start, hash_tenants(self.periods)


def hash_tenants(tenants: Collection[str]) -> str:
    return hashlib.sha256("\n".join(sorted(tenants)).encode()).hexdigest()[:16]


def _fits(sources: Collection[SpendSource], more: int = 0) -> bool:
    """Return whether the gateways' spend reports *sources* are within the ledger's size limits.

    If *more* is not 0, there must also be room for one more report with that many tenants.
    """
    entries = sum(len(each.micro_usd) for each in sources) + more
    return len(sources) + bool(more) <= MAX_SOURCES and entries <= MAX_ENTRIES
