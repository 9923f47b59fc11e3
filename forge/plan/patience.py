"""Decide how long a run waits for a program that is not ready, and when its failure is certain."""

from __future__ import annotations

import math
from dataclasses import dataclass
from enum import Enum, auto

from forge.plan.readiness import Cause, State, Verdict

PATIENCE_S = 60.0
"""The wait for a program that the run has changed. No back-off of Docker's is longer."""
SHORT_PATIENCE_S = 10.0
"""The wait for a program that the run has left alone."""


@dataclass(frozen=True, slots=True)
class Expectation:
    """What a run expects of a program.

    Attributes:
        is_required: It must become ready, and has until the timeout.
        may_fail: Otherwise it is only named.
        repair_s: If an operator manages it, the time that this gets to mend it, once all else has come up.
    """

    patience_s: float = PATIENCE_S
    is_required: bool = False
    may_fail: bool = True
    repair_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Clock:
    """Moments of a wait, in Unix seconds.

    Attributes:
        quiet_at: From then on, nothing new has come up that a crashing program may have lacked.
        installed_at: Likewise for a missing image or executable, which only a command can supply.
        other_started_at: When the newest of the lab's other ready programs started.
    """

    now: float
    began: float
    timeout_at: float
    quiet_at: float = 0.0
    installed_at: float = 0.0
    other_started_at: float = -math.inf


class Decision(Enum):
    """What a wait does next about one program. GIVE_UP names it as not ready, without failing the run."""

    DONE = auto()
    WAIT = auto()
    GIVE_UP = auto()
    FAIL_UNLESS_OTHERS_START = auto()
    FAIL = auto()


def decide(verdict: Verdict, expected: Expectation, clock: Clock) -> Decision:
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
    is_start_unknown = bool(verdict.pod) and not verdict.started_at  # its node has dropped the last run
    supplied_at = clock.quiet_at
    if verdict.is_slow_crash:  # it may time out on a database that looks ready, but is still loading
        supplied_at = max(supplied_at, clock.other_started_at + PATIENCE_S)
    has_tried_again = is_start_unknown or verdict.started_at >= supplied_at
    # A kubelet's back-off grows to five minutes, which only a program that the run has changed is worth.
    is_overdue = expected.patience_s < PATIENCE_S and clock.now > clock.quiet_at + PATIENCE_S
    if verdict.cause is Cause.KEEPS_EXITING and (has_tried_again or (is_overdue and not verdict.is_at_work)):
        return Decision.FAIL_UNLESS_OTHERS_START
    return Decision.WAIT


def may_still_start(verdict: Verdict, decision: Decision) -> bool:
    """Whether a program that crashes for lack of this one should be given more time."""
    return decision is Decision.WAIT or (decision is Decision.GIVE_UP and verdict.cause is Cause.CREATING)
