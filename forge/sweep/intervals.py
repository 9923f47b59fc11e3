"""Count the requests that a sweep sends outside the rounds in its table, such as the baseline. No I/O.

The traffic runs only during a *period*: a round, or a named interval such as the baseline. A request belongs
to the last period that began before it, so the rows and the intervals add up to the history.
"""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass

from forge.api.observations import Request
from praxis_frozen import Frozen


@dataclass(slots=True)
class Period:
    """A stretch of a sweep's traffic, from the Unix time `began` until the next period begins.

    Attributes:
        is_after_restart: Services were restarted just before, so failed requests are no surprise.
    """

    name: str
    began: float
    is_in_a_row: bool = False
    is_after_restart: bool = False


class Interval(Frozen):
    """The number of requests and failures in a part of a sweep that has no table row, like the baseline."""

    name: str
    requests: int
    failed: int
    is_after_restart: bool = False


def count_intervals(periods: Sequence[Period], requests: Sequence[Request]) -> list[Interval]:
    """Count the requests and failures in each period of a sweep that no row of its table covers.

    A period without requests is left out. *periods* must be in chronological order.
    """
    later_starts = [period.began for period in periods[1:]]
    groups: list[list[Request]] = [[] for _ in periods]
    for request in requests:
        groups[bisect_right(later_starts, request.at)].append(request)
    intervals = []
    for period, own in zip(periods, groups, strict=True):
        if own and not period.is_in_a_row:
            failed = sum(not request.ok for request in own)
            intervals.append(Interval(period.name, len(own), failed, period.is_after_restart))
    return intervals
