"""The admission state machine: close and reopen a provider by load, with hysteresis.

    state              sample                                        next
    new_and_existing   pressure >= 0.85, or none, 2 samples in a     existing_only
                       row, and 10 s in this state
    existing_only      recovered: 3 samples in a row, 30 s since     new_and_existing
                       the first of them, and 10 s in this state

These are the defaults of `admissionPolicy`. Recovery needs pressure <= 0.70 after an overload and < 0.85
otherwise, so a single outlier changes nothing.

A limit (drained, unhealthy, expired) applies immediately. When it ends, the provider passes through
existing_only and the hold-down before it gets new sessions.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum

from grid.contract.overlay import Admission


class Reason(StrEnum):
    """The reason for a provider's admission state, shown in its status and by `explain`."""

    OPEN = "open"
    AWAITING_SAMPLE = "awaiting_sample"
    OVERLOADED = "overloaded"
    METRICS_MISSING = "metrics_missing"
    RECOVERING = "recovering"
    PENDING = "pending"
    DEGRADED = "degraded"
    UNHEALTHY = "unhealthy"
    STALE = "stale"
    EXPIRED = "expired"
    DRAINING = "draining"
    DRAINED = "drained"


# Reasons that indicate missing data rather than a failure.
UNKNOWN = frozenset({Reason.AWAITING_SAMPLE, Reason.METRICS_MISSING, Reason.PENDING})
# States that only healthy samples can end.
_CLOSED_BY_SAMPLES = frozenset({Reason.OVERLOADED, Reason.METRICS_MISSING, Reason.RECOVERING})
# Module-level aliases avoid slow enum attribute lookups in the hot path.
_OPEN, _AWAITING, _OVERLOADED = Reason.OPEN, Reason.AWAITING_SAMPLE, Reason.OVERLOADED
_NEW_AND_EXISTING, _EXISTING_ONLY = Admission.NEW_AND_EXISTING, Admission.EXISTING_ONLY


@dataclass(frozen=True, slots=True)
class Policy:
    """Hysteresis settings. Thresholds are in 0..1 with `exit` below `enter`; durations are seconds.

    missing: the admission state of a provider whose metrics have no load signal.
    """

    enter: float = 0.85
    exit: float = 0.70
    failures: int = 2
    successes: int = 3
    minimum_state_s: float = 10.0
    hold_down_s: float = 30.0
    missing: Admission = Admission.EXISTING_ONLY


def instantaneous(policy: Policy) -> Policy:
    """Return *policy* without hysteresis, so that each sample takes effect at once."""
    return replace(policy, exit=policy.enter, failures=1, successes=1, minimum_state_s=0.0, hold_down_s=0.0)


@dataclass(frozen=True, slots=True)
class Sample:
    """One load measurement.

    number: a sequence number, so that a repeated sample counts once.
    pressure: the highest load signal in 0..1, or None if all are missing.
    """

    number: int
    pressure: float | None


@dataclass(frozen=True, slots=True)
class Limit:
    """A cap on admission that applies regardless of load."""

    state: Admission
    reason: Reason


@dataclass(frozen=True, slots=True)
class Admitted:
    """A provider's admission state and sample counters.

    since: when the state began, in Unix seconds.
    bad, absent, good: consecutive samples that were overloaded or empty, empty, and healthy.
    good_since: when the healthy streak began.
    sample: the last sample's number, or None.
    """

    state: Admission
    reason: Reason
    since: float
    bad: int = 0
    absent: int = 0
    good: int = 0
    good_since: float = 0.0
    sample: int | None = None


def unseen(now: float) -> Admitted:
    """Return the state of a new provider, which is closed to new sessions until its first sample."""
    return Admitted(_EXISTING_ONLY, _AWAITING, now)


def admit(
    admitted: Admitted, sample: Sample | None, limit: Limit | None, policy: Policy, now: float
) -> Admitted:
    """Advance the state machine with the latest *sample*, if any. Repeating a sample only advances time."""
    if sample is not None and sample.number != admitted.sample:
        admitted = _counted(admitted, sample, policy, now)
    if limit is not None:
        return _limited(admitted, limit, now)
    if admitted.reason is _AWAITING:
        return admitted if sample is None else _first(admitted, sample, policy, now)
    if admitted.absent >= policy.failures:
        return _moved(admitted, policy.missing, Reason.METRICS_MISSING, now)
    if admitted.state is _NEW_AND_EXISTING:
        return _fallen(admitted, policy, now)
    return _risen(_released(admitted, now), policy, now)


def _counted(admitted: Admitted, sample: Sample, policy: Policy, now: float) -> Admitted:
    bad = absent = good = 0
    good_since = admitted.good_since
    # Only recovery from an overload has to reach the lower exit threshold.
    recovered = policy.exit if admitted.reason is _OVERLOADED else policy.enter
    if sample.pressure is None:
        bad, absent = admitted.bad + 1, admitted.absent + 1
    elif sample.pressure >= policy.enter:
        bad = admitted.bad + 1
    elif sample.pressure <= recovered:
        good, good_since = admitted.good + 1, good_since if admitted.good else now
    return Admitted(
        admitted.state, admitted.reason, admitted.since, bad, absent, good, good_since, sample.number
    )


def is_at_rest(admitted: Admitted, policy: Policy) -> bool:
    """Check that only a new sample or limit, and not time alone, can change the state."""
    return admitted.reason is _OPEN and admitted.bad < policy.failures


def _limited(admitted: Admitted, limit: Limit, now: float) -> Admitted:
    """Apply a limit and reset recovery, so that the hold-down starts when the limit ends.

    A new provider stays in AWAITING_SAMPLE under an existing_only limit, so its first sample still opens it.
    """
    if admitted.reason is _AWAITING and limit.state is admitted.state:
        return admitted
    return _moved(replace(admitted, good=0), limit.state, limit.reason, now)


def _first(admitted: Admitted, sample: Sample, policy: Policy, now: float) -> Admitted:
    """Apply the first sample without hysteresis, since there is no earlier state to flap from."""
    if sample.pressure is None:
        return _moved(admitted, policy.missing, Reason.METRICS_MISSING, now)
    if sample.pressure >= policy.enter:
        return _moved(admitted, _EXISTING_ONLY, _OVERLOADED, now)
    return _moved(admitted, _NEW_AND_EXISTING, _OPEN, now)


def _fallen(admitted: Admitted, policy: Policy, now: float) -> Admitted:
    if admitted.bad < policy.failures or now - admitted.since < policy.minimum_state_s:
        return admitted
    return _moved(admitted, _EXISTING_ONLY, _OVERLOADED, now)


def _released(admitted: Admitted, now: float) -> Admitted:
    """Start recovery after a limit ends, unless the provider is already waiting for healthy samples."""
    if admitted.reason in _CLOSED_BY_SAMPLES:
        return admitted
    released = _moved(admitted, _EXISTING_ONLY, Reason.RECOVERING, now)
    return replace(released, good=admitted.good, good_since=admitted.good_since)


def _risen(admitted: Admitted, policy: Policy, now: float) -> Admitted:
    rested = now - admitted.since >= policy.minimum_state_s
    held = admitted.good >= policy.successes and now - admitted.good_since >= policy.hold_down_s
    return _moved(admitted, _NEW_AND_EXISTING, _OPEN, now) if rested and held else admitted


def _moved(admitted: Admitted, state: Admission, reason: Reason, now: float) -> Admitted:
    if admitted.state is state:
        return admitted if admitted.reason is reason else replace(admitted, reason=reason)
    return Admitted(state, reason, now, 0, admitted.absent, 0, admitted.good_since, admitted.sample)
