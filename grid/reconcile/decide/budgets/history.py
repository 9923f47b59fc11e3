"""Record when this site's tenants spent money, for use in recovering a lost spend ledger.

A peer may send back an old total of this site. The spend that certainly came later is then added to it.

Gateways report totals without times. All that is known about new spend is the earliest time at which it can
have happened: after its gateway started, and after the start of the last leader that read that gateway.
"""

from collections import Counter
from collections.abc import Collection, Container
from dataclasses import dataclass
from typing import Final

from grid.contract.status import MAX_MICRO_USD, SpendReport
from grid.crd.spend import RecentSpend, SpendRecovery
from grid.mesh.spend_codec import Amounts, SpendKey, by_key, by_period
from grid.reconcile.decide.budgets.sources import MAX_SOURCES, hash_tenants

# Beyond these, the oldest spend is forgotten. That can only make a recovered total lower.
MAX_TIMES: Final = 32
MAX_AMOUNTS: Final = 4_096


@dataclass(slots=True)
class SpendHistory:
    """This site's recent tenant spend by time, as one reconcile updates it. Times are Unix seconds.

    Attributes:
        leader_since: When the current leader among the operator's replicas started.
        spent: Amounts in millionths of a dollar, keyed by the earliest time at which they can have been
            spent.
        read_since: For each gateway process, the start time of the last leader that read its spend report.
        latest_start: The latest start time in the stored history, in a gateway's report or in `leader_since`.
    """

    leader_since: int
    tenants_hash: str
    spent: dict[int, Counter[SpendKey]]
    read_since: dict[str, int]
    latest_start: int

    @classmethod
    def load(cls, stored: SpendRecovery, leader_since: int, tenants: Collection[str]) -> SpendHistory:
        spent = {each.since: Counter(by_key(each.micro_usd)) for each in stored.recent}
        tenants_hash = hash_tenants(tenants)
        # Once the tenants change, earlier reads prove nothing: a report may have a new tenant's old spend.
        read_since = dict(stored.read_since) if stored.tenants_hash == tenants_hash else {}
        latest_start = max([leader_since, *spent, *read_since.values()])
        return cls(leader_since, tenants_hash, spent, read_since, latest_start)

    def drop_future(self) -> None:
        """Drop the history entries that are dated after this leader started.

        They come from a predecessor whose clock was ahead, and this leader would mistake them for its own.
        """
        self.spent = {at: amounts for at, amounts in self.spent.items() if at <= self.leader_since}
        self.read_since = {source: at for source, at in self.read_since.items() if at <= self.leader_since}

    def record(self, report: SpendReport, added: Amounts, unix_now: float) -> None:
        """Record that this leader has read a gateway's spend *report*, which held the new spend *added*."""
        # A start in the future shows that the two clocks differ, and so says nothing about the spend.
        started_at = report.started_at if report.started_at <= unix_now else 0
        earliest = max(started_at, self.read_since.get(report.source, 0))
        # All spend under one leader shares an entry, however often its gateways restart.
        since = min(earliest, self.leader_since)
        self.spent.setdefault(since, Counter()).update(added)
        self.read_since[report.source] = self.leader_since
        self.latest_start = max(self.latest_start, report.started_at)

    def spent_since(self, start: int) -> Counter[SpendKey]:
        """Return the amounts that were certainly spent at or after the Unix time *start*."""
        total: Counter[SpendKey] = Counter()
        for since, amounts in self.spent.items():
            if since >= start:
                total.update(amounts)
        return total

    def is_read_by_leader(self, source: str) -> bool:
        return self.read_since.get(source) == self.leader_since

    def stored_spend(self, counters: Container[SpendKey]) -> tuple[RecentSpend, ...]:
        """Return this site's most recent spend entries, as many as fit in the GridNetwork's status.

        Only the (period, tenant) keys in *counters* are included.
        """
        kept: list[RecentSpend] = []
        room = MAX_AMOUNTS
        for since in sorted(self.spent, reverse=True):
            amounts = {key: min(n, MAX_MICRO_USD) for key, n in self.spent[since].items() if key in counters}
            room -= len(amounts)
            if room < 0 or len(kept) == MAX_TIMES:
                break
            if amounts:
                kept.append(RecentSpend(since=since, micro_usd=by_period(amounts)))
        return tuple(kept)

    def stored_reads(self, running: Container[str]) -> dict[str, int]:
        """Return, by gateway process, the start time of the last leader that read its spend report.

        Only as many entries as fit in the status are returned, and the *running* processes are preferred.
        """

        def priority(source: str) -> tuple[bool, int, str]:
            return source in running, self.read_since[source], source

        kept = sorted(self.read_since, key=priority, reverse=True)[:MAX_SOURCES]
        return {source: self.read_since[source] for source in kept}
