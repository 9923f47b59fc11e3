"""Detect a slow crash loop from the durations of a program's last runs. No I/O.

A framework may load for many seconds before it crashes, so most checks find it running. A healthy program
also exits now and then, for example until its database is up. So one exit is no pattern. Two short runs are,
and so are three long runs of about the same duration.
"""

from collections.abc import Sequence

from forge.plan.values import EndedRun

SLOW_START_S = 60.0
"""The longest run, in seconds, after which a program's exit is taken for a failure to start."""
_REGULAR_RUNS = 3
_REGULAR_SPREAD = 1.25
_MARGIN = 1.5


def crash_period_s(runs: Sequence[EndedRun], *, is_only_last_known: bool) -> float:
    """Return after how long the program usually crashes, or 0 if its runs show no pattern.

    Args:
        runs: The program's finished runs, oldest first.
        is_only_last_known: Only the last run is on record, as in a pod's status. Earlier runs are then
            assumed to have been as long.
    """
    lengths = [run.seconds for run in runs[-_REGULAR_RUNS:]]
    if len(lengths) < (1 if is_only_last_known else 2):
        return 0.0
    reached_twice_s = min(lengths[-2:])
    is_regular = len(lengths) == _REGULAR_RUNS and max(lengths) <= _REGULAR_SPREAD * min(lengths)
    return reached_twice_s if reached_twice_s <= SLOW_START_S or is_regular else 0.0


def survival_s(period_s: float, min_uptime_s: float) -> float:
    """Return how long a program must stay up to show that its crash loop has ended."""
    if 2 * period_s <= min_uptime_s:
        return min_uptime_s
    return _MARGIN * period_s + min_uptime_s
