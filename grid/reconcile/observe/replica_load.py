"""Combine the scrapes of a provider's replicas into its load. No I/O.

Ratios are averaged and requests summed. Counters are compared with the same replica's earlier ones, and only
the differences are added up.
"""

import math
from collections.abc import Collection, Iterable, Mapping
from dataclasses import field, replace

from grid.contract.overlay import MAX_CONCURRENCY
from grid.reconcile.observe.hit_ratio import HitRatioWindow
from grid.reconcile.observe.latency import LatencyWindow, combined_p99
from grid.reconcile.observe.metrics_parser import ScrapeResult
from grid.scoring.concurrency import LearnedConcurrency, learn, with_headroom
from grid.scoring.signals import Signals
from praxis_frozen import Frozen


class ReplicaHistory(Frozen):
    """One replica's latency, cache hits and learned concurrency, from its earlier scrapes."""

    latency: LatencyWindow = field(default_factory=LatencyWindow)
    hits: HitRatioWindow = field(default_factory=HitRatioWindow)
    learned: LearnedConcurrency = field(default_factory=LearnedConcurrency)

    def add(self, page: ScrapeResult, now: float, *, is_new: bool) -> ReplicaHistory:
        """Return a copy of this history that includes one more scraped metrics *page*.

        *is_new* is false if the page has the same timestamp as the last one. The learned concurrency is then
        unchanged.
        """
        queued = bool(page.signals.queue if page.waiting is None else page.waiting)
        return ReplicaHistory(
            self.latency.add(page.buckets, now) if page.buckets else self.latency,
            self.hits.add(*page.prefix_counts, now) if page.prefix_counts else self.hits,
            learn(self.learned, page.running or 0, queued=queued, now=now) if is_new else self.learned,
        )


def combine(pages: Collection[ScrapeResult]) -> ScrapeResult:
    """Combine the scrapes of one or more replicas into one result for the provider.

    The provider is unhealthy only if every replica is.
    """
    signals, stamps = [page.signals for page in pages], [page.sampled_at for page in pages]
    # With several replicas, each queue ratio is capped at 1 before averaging. Otherwise one replica with a
    # very long queue would make the whole provider look full.
    full = 1.0 if len(pages) > 1 else math.inf
    return ScrapeResult(
        Signals(
            queue=_mean(min(each.queue, full) for each in signals if each.queue is not None),
            kv_cache=_mean(each.kv_cache for each in signals),
            prefix_hit=_mean(each.prefix_hit for each in signals),
            p99_ms=max((each.p99_ms for each in signals if each.p99_ms is not None), default=None),
        ),
        healthy=any(page.healthy is not False for page in pages),
        sampled_at=None if None in stamps else max(each or 0.0 for each in stamps),
        reports_unhealthy=all(page.reports_unhealthy for page in pages),
        waiting=_total(pages, [page.waiting for page in pages]),
        running=_total(pages, [page.running for page in pages]),
    )


def with_counters(
    signals: Signals, pages: Mapping[str, ScrapeResult], histories: Mapping[str, ReplicaHistory]
) -> Signals:
    """Return *signals* with the last minute's P99 latency and prefix cache hit ratio over all replicas.

    They are computed from the replicas' histograms and counters. If no page in *pages* has those, the value
    in *signals* is kept.
    """
    if latencies := [histories[name].latency for name, page in pages.items() if page.buckets]:
        signals = replace(signals, p99_ms=combined_p99(latencies))
    if caches := [histories[name].hits for name, page in pages.items() if page.prefix_counts]:
        hits, lookups = map(sum, zip(*(each.recent for each in caches), strict=True))
        signals = replace(signals, prefix_hit=hits / lookups if lookups else _mean(c.ratio for c in caches))
    return signals


def concurrency(pages: Mapping[str, ScrapeResult], histories: Mapping[str, ReplicaHistory]) -> int:
    """Estimate the most requests that a provider can run at once over all replicas, or return 0 if unknown.

    A replica's limit is learned when requests queue at it. More than half of the replicas must have a learned
    limit, or one if they report for a whole pool. Any other replica counts as the average of those, or as
    somewhat more than it was seen to run if that is higher.
    """
    replicas = [histories[name].learned for name, page in pages.items() if page.running is not None]
    full = [each.value for each in replicas if each.value]
    is_pool = any(page.is_pool for page in pages.values())
    if not full or (2 * len(full) <= len(replicas) and not is_pool):
        return 0
    usual = round(sum(full) / len(full))
    ceilings: list[int | None] = [
        each.value or max(usual, with_headroom(each.most_seen)) for each in replicas
    ]
    return _total(pages.values(), ceilings) or 0


def _total(pages: Collection[ScrapeResult], counts: list[int | None]) -> int | None:
    """Sum the replicas' counts, or take the highest if each already describes a whole pool.

    Return None if no count is known.
    """
    if not (known := [count for count in counts if count is not None]):
        return None
    return min(MAX_CONCURRENCY, max(known) if any(page.is_pool for page in pages) else sum(known))


def _mean(values: Iterable[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return sum(value / len(known) for value in known) if known else None
