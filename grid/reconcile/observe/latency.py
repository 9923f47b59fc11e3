"""Estimate P99 latency over the last minute from cumulative histogram buckets.

Buckets count from the engine's start, so two scrapes are subtracted. Without new requests the last estimate
is kept. Like Prometheus's `histogram_quantile`, it interpolates linearly and caps at the last finite bound.
"""

import math
from collections.abc import Iterable, Sequence

from praxis_frozen import Frozen

WINDOW_S = 60.0
_SHARE = 0.99

# (upper bound, cumulative count), ascending and ending with +Inf.
type Buckets = tuple[tuple[float, float], ...]


class LatencyWindow(Frozen):
    """A server's P99 latency over the last minute, with the histogram scrapes behind it.

    scrapes: (time, buckets), oldest first, covering the last minute plus one earlier scrape.
    p99: in the buckets' unit; None before the first request.
    """

    scrapes: tuple[tuple[float, Buckets], ...] = ()
    p99: float | None = None

    def add(self, buckets: Buckets, now: float) -> LatencyWindow:
        """Return the window with one more scrape. A counter reset restarts the window."""
        fitting = self.scrapes and _follows(buckets, self.scrapes[-1][1])
        scrapes = (*(self.scrapes if fitting else ()), (now, buckets))
        while len(scrapes) > 1 and scrapes[1][0] <= now - WINDOW_S:
            scrapes = scrapes[1:]
        found = quantile(_recent(scrapes), _SHARE)
        return LatencyWindow(scrapes, self.p99 if found is None else found)


def combined_p99(windows: Sequence[LatencyWindow]) -> float | None:
    """Return the P99 latency of the requests in all *windows* together.

    If there are no recent requests or the buckets differ, return the highest P99 of any one window.
    """
    recent = [_recent(window.scrapes) for window in windows]
    if len({tuple(bound for bound, _ in buckets) for buckets in recent}) == 1:
        found = quantile(cumulative(bucket for buckets in recent for bucket in buckets), _SHARE)
        if found is not None:
            return found
    return max((window.p99 for window in windows if window.p99 is not None), default=None)


def _recent(scrapes: Sequence[tuple[float, Buckets]]) -> Buckets:
    """Return the latency histogram of the requests between the first and the last of *scrapes*.

    A lone scrape gives its lifetime totals.
    """
    return _since(scrapes[-1][1], scrapes[0][1]) if len(scrapes) > 1 else scrapes[0][1]


def cumulative(counted: Iterable[tuple[float, float]]) -> Buckets:
    """Sum several series into one monotonic histogram, or return () if there is no +Inf bucket."""
    found: dict[float, float] = {}
    for bound, count in counted:
        found[bound] = found.get(bound, 0.0) + count
    if math.inf not in found:
        return ()
    highest, buckets = 0.0, []
    for bound in sorted(found):
        highest = max(highest, found[bound])
        buckets.append((bound, highest))
    return tuple(buckets)


def quantile(buckets: Buckets, share: float) -> float | None:
    """Return a quantile of a histogram, such as the P99 for a *share* of 0.99.

    Return None without observations or a finite bound.
    """
    total = buckets[-1][1] if buckets else 0.0
    if total <= 0 or len(buckets) < 2:
        return None
    wanted, low, below = share * total, 0.0, 0.0
    for bound, count in buckets:
        if count >= wanted:
            return low if math.isinf(bound) else low + (bound - low) * (wanted - below) / (count - below)
        low, below = bound, count
    return low


def _follows(buckets: Buckets, before: Buckets) -> bool:
    return len(buckets) == len(before) and all(
        bound == other and count >= counted
        for (bound, count), (other, counted) in zip(buckets, before, strict=True)
    )


def _since(buckets: Buckets, before: Buckets) -> Buckets:
    return tuple(
        (bound, count - counted) for (bound, count), (_, counted) in zip(buckets, before, strict=True)
    )
