"""Estimate how long a sweep takes, and say how to shorten one of many replicas. No I/O."""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from forge.fault_run.outcome import Outcome
from forge.sweep.carryover import Layout, round_to_wait_out
from forge.sweep.outcomes import Row
from forge.sweep.selection import Experiment

if TYPE_CHECKING:
    from forge.fault_run.waits import Timing

_OVERHEAD_S = 3.0
"""A typical time to inject and restore a fault, and to let its last requests finish."""
_RESET_S = 5.0
_MANY_REPLICAS = 3


def estimated_s(
    experiments: Sequence[Experiment], timing: Timing, layout: Layout, *, may_reset: bool
) -> float:
    """Return the seconds that the rounds take if each fault is tried once, and the lab always recovers."""
    total_s = 0.0
    ended_at: dict[Experiment, float] = {}
    earlier: list[Row] = []
    for experiment in experiments:
        if experiment.skip_reason:
            continue
        if may_reset:
            total_s += _RESET_S + timing.rest_s
        elif awaited := round_to_wait_out(experiment, earlier, layout):
            total_s = max(total_s, ended_at[awaited] + timing.recovery_s)
        total_s += experiment.hold_s(timing.hold_s, is_chosen=timing.is_hold_chosen)
        total_s += timing.rest_s + _OVERHEAD_S
        ended_at[experiment] = total_s
        earlier.append(Row(experiment, Outcome.UNAFFECTED, requests=1))
    return total_s


def estimate_line(seconds: float) -> str:
    duration = f"{max(10, round(seconds, -1)):.0f} s" if seconds < 90 else f"{seconds / 60:.0f} minutes"
    return f"This takes about {duration}, and longer for each finding."


def replica_advice(experiments: Sequence[Experiment], replica_of: Mapping[str, str]) -> Iterator[str]:
    """Yield, for each service of which many replicas are swept, the flags that leave only the first."""
    by_service: dict[str, list[str]] = {}
    for label in dict.fromkeys(one.label for one in experiments if not one.skip_reason):
        if label in replica_of:
            by_service.setdefault(replica_of[label], []).append(label)
    for service, labels in by_service.items():
        if len(labels) < _MANY_REPLICAS:
            continue
        _, *others = sorted(labels, key=lambda label: (len(label), label))
        numbers = [label.removeprefix(f"{service}-") for label in others]
        if all(len(number) == 1 for number in numbers):
            others = [f"{service}-[{''.join(numbers)}]"]
        flags = " ".join(f"--skip {shlex.quote(pattern)}" for pattern in others)
        yield f"To sweep only one of the {len(labels)} replicas of {service}, add: {flags}"
