"""Estimate how many requests a provider runs at once, from its running and waiting counts.

A server at which requests keep waiting is full, so the most that it ran lately is its concurrency. Gateways
that follow the estimate never send the traffic that would show a higher one. So it rises when the server
reaches it without a queue, and it expires.
"""

import math

from grid.contract.overlay import MAX_CONCURRENCY
from praxis_frozen import Frozen

# An estimate lasts this long after the last queue. A peak counts for one to two such periods.
MEMORY_S = 180.0
# A server that starts, or a burst of prompts, shows a short queue. One counts once every scrape has shown
# it for this long, or this many times.
SUSTAINED_S = 10.0
SUSTAINED_SCRAPES = 5
# How long after the last queue a higher estimate may be tried.
PROBE_AFTER_S = 30.0
# Counts above 16 are rounded up by at most an eighth, so that a creeping peak causes few revisions.
_SIGNIFICANT_BITS = 4


class LearnedConcurrency(Frozen):
    """An estimate of how many requests a server runs at once, with the observations behind it.

    Attributes:
        value: The estimate, or 0 if the server has had no lasting queue recently.
        peak, earlier_peak: The most requests seen running since `period_at`, and in the period before.
        full_at: When a queue last created or confirmed the estimate.
        queued_scrapes, queued_since: How many of the latest scrapes showed a queue, and when the first did.
        probe: A concurrency above the peaks that is being tried, or 0.
    """

    value: int = 0
    peak: int = 0
    earlier_peak: int = 0
    period_at: float = -math.inf
    full_at: float = -math.inf
    queued_scrapes: int = 0
    queued_since: float = math.inf
    probe: int = 0

    @property
    def most_seen(self) -> int:
        return max(self.peak, self.earlier_peak)


def learn(before: LearnedConcurrency, running: int, *, queued: bool, now: float) -> LearnedConcurrency:
    """Return the concurrency estimate updated with one more scrape.

    A queue with nothing running, as while a model loads, does not count as a full server.
    """
    peak = before.peak
    earlier_peak = before.earlier_peak
    period_at = before.period_at
    if now - period_at >= MEMORY_S:
        earlier_peak = peak if now - period_at < 2 * MEMORY_S else 0
        peak = 0
        period_at = now
    peak = max(peak, running)

    is_full = queued and running > 0
    queued_scrapes = before.queued_scrapes + 1 if is_full else 0
    queued_since = min(before.queued_since, now) if is_full else math.inf
    is_sustained = queued_scrapes >= SUSTAINED_SCRAPES or now - queued_since >= SUSTAINED_S
    had_estimate = now - before.full_at < MEMORY_S
    full_at = now if is_sustained or (is_full and had_estimate) else before.full_at
    if now - full_at >= MEMORY_S:
        return LearnedConcurrency(0, peak, earlier_peak, period_at, full_at, queued_scrapes, queued_since)

    probe = 0 if is_sustained else before.probe
    if running >= before.value and now - full_at >= PROBE_AFTER_S:
        probe = with_headroom(running)
    value = _round_up(max(peak, earlier_peak, probe))
    return LearnedConcurrency(
        value, peak, earlier_peak, period_at, full_at, queued_scrapes, queued_since, probe
    )


def with_headroom(count: int) -> int:
    """Return a higher concurrency to try, about 25% more, for a server that ran *count* without a queue."""
    return _round_up(count + max(1, count // 4))


def _round_up(count: int) -> int:
    step = 1 << max(0, count.bit_length() - _SIGNIFICANT_BITS)
    return min(MAX_CONCURRENCY, count + -count % step)
