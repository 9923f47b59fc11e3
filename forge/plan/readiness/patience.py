"""Decide how long a run waits for a program that is not ready, and when its failure is certain."""

import math
from dataclasses import dataclass
from enum import Enum, auto

from forge.plan.readiness.states import Cause, State, Verdict
from praxis_frozen import Frozen

PATIENCE_S = 60.0
"""The seconds that `up` waits for a service or workload that it has changed to become ready.

This covers Docker's longest restart back-off. See `Expectation.is_required` for longer waits.
"""
SHORT_PATIENCE_S = 10.0
"""The seconds that `up` waits for a service or workload that it has not changed to become ready."""


class Expectation(Frozen):
    """How long a run waits for a program, and what happens if the program does not become ready.

    Attributes:
        is_required: If True, the run fails unless the program becomes ready. The wait lasts up to the run's
            timeout, or `PATIENCE_S` if the program lacks something such as a Secret.
        may_fail: If false, print a warning instead of failing.
        repair_s: The seconds that a Kubernetes operator gets to fix the program, after everything else has
            come up.
    """

    patience_s: float = PATIENCE_S
    is_required: bool = False
    may_fail: bool = True
    repair_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Clock:
    """The points in time, in Unix seconds, that decide how long `up` waits for a program to be ready.

    Attributes:
        quiet_at: When the last resource came up whose absence may have made the program crash.
        installed_at: The time by which the last `exec` step's effects should show. Until then, that step may
            still supply a missing image or executable.
        other_started_at: When the newest of the lab's other ready programs started.
    """

    now: float
    began: float
    timeout_at: float
    quiet_at: float = 0.0
    installed_at: float = 0.0
    other_started_at: float = -math.inf


class Decision(Enum):
    """What `up` does next while it waits for one service or workload to become ready.

    GIVE_UP warns that the program is not ready, but the run succeeds.
    """

    DONE = auto()
    WAIT = auto()
    GIVE_UP = auto()
    FAIL_UNLESS_OTHERS_START = auto()
    FAIL = auto()


def decide(verdict: Verdict, expected: Expectation, clock: Clock) -> Decision:
    """Decide whether to keep waiting for a service or workload, to finish, to warn or to fail the run."""
    if verdict.cause is Cause.NONE:
        return Decision.DONE
    if not expected.may_fail or verdict.cause is Cause.HELD:
        return Decision.GIVE_UP
    if verdict.cause is Cause.TOO_NEW:
        return Decision.WAIT
    if verdict.is_down:
        return _decide_down(verdict, expected, clock)
    patience_s = PATIENCE_S if expected.is_required else expected.patience_s
    has_patience = clock.now < max(clock.began, verdict.started_at) + patience_s
    waits_until_timeout = expected.is_required and verdict.cause is not Cause.BLOCKED
    if clock.now < clock.timeout_at and (has_patience or waits_until_timeout):
        return Decision.WAIT
    return Decision.FAIL if expected.is_required else Decision.GIVE_UP


def _decide_down(verdict: Verdict, expected: Expectation, clock: Clock) -> Decision:
    """Decide whether to keep waiting for a program that has crashed or cannot start, or to fail the run."""
    if expected.repair_s and verdict.state is State.FAILED and clock.now < clock.timeout_at:
        # The failure may be older than the edit that fixes it, which its operator has yet to act on.
        if clock.now < clock.quiet_at + expected.repair_s:
            return Decision.WAIT
        if verdict.cause is not Cause.KEEPS_EXITING:
            return Decision.FAIL_UNLESS_OTHERS_START
    if verdict.cause is Cause.ENDED or clock.now >= clock.timeout_at:
        return Decision.FAIL
    if verdict.cause is Cause.CANNOT_START:
        return Decision.FAIL if clock.now >= clock.installed_at else Decision.WAIT
    # A pod has no start time if its node has dropped the record of the container's last run.
    is_start_unknown = bool(verdict.pod) and not verdict.started_at
    supplied_at = clock.quiet_at
    # A program that runs for a while before it crashes may be timing out on a database that looks ready, but
    # is still loading. Its crashes count only once the other programs have had time to load.
    if verdict.is_slow_crash:
        supplied_at = max(supplied_at, clock.other_started_at + PATIENCE_S)
    has_tried_again = is_start_unknown or verdict.started_at >= supplied_at
    # A kubelet's back-off grows to five minutes, which only a program that the run has changed is worth.
    is_overdue = expected.patience_s < PATIENCE_S and clock.now > clock.quiet_at + PATIENCE_S
    if verdict.cause is Cause.KEEPS_EXITING and (has_tried_again or (is_overdue and not verdict.is_at_work)):
        return Decision.FAIL_UNLESS_OTHERS_START
    return Decision.WAIT


def may_still_start(verdict: Verdict, decision: Decision) -> bool:
    """Return True if this program may still come up, so that its crashing dependents deserve more time."""
    return decision is Decision.WAIT or (decision is Decision.GIVE_UP and verdict.cause is Cause.CREATING)
