"""Estimate how many requests a provider runs at once, from its running and waiting counts.

A server with requests waiting is full, so the most that it ran lately is its concurrency. The estimate
expires, because gateways that follow it never send the traffic that would show a higher one.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from grid.contract.overlay import MAX_CONCURRENCY

# An estimate lasts this long after the last queue. A peak counts for one to two such periods.
MEMORY_S = 180.0
# Counts above 16 are rounded up by at most an eighth, so that a creeping peak causes few revisions.
_SIGNIFICANT_BITS = 4


@dataclass(frozen=True, slots=True)
class LearnedConcurrency:
    """An estimate and its evidence.

    value: the estimate, or 0 without recent evidence.
    peak, earlier_peak: the highest running count since `period_at`, and in the period before.
    full_at: when requests last waited.
    """

    value: int = 0
    peak: int = 0
    earlier_peak: int = 0
    period_at: float = -math.inf
    full_at: float = -math.inf


def learn(before: LearnedConcurrency, running: int, *, queued: bool, now: float) -> LearnedConcurrency:
    """Add one scrape. A queue with nothing running, as while a model loads, is no evidence."""
    peak, earlier_peak, period_at = before.peak, before.earlier_peak, before.period_at
    if now - period_at >= MEMORY_S:
        peak, earlier_peak, period_at = 0, peak if now - period_at < 2 * MEMORY_S else 0, now
    peak = max(peak, running)
    full_at = now if queued and running else before.full_at
    value = _round_up(max(peak, earlier_peak)) if now - full_at < MEMORY_S else 0
    return LearnedConcurrency(value, peak, earlier_peak, period_at, full_at)


def _round_up(count: int) -> int:
    step = 1 << max(0, count.bit_length() - _SIGNIFICANT_BITS)
    return min(MAX_CONCURRENCY, count + -count % step)
