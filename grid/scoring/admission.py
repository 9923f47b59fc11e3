"""The admission state machine: close and reopen a provider by load, with hysteresis.

    state              sample                                        next
    new_and_existing   pressure >= 0.85 or missing, 2 samples in     existing_only
                       a row, and 10 s in this state
    any                pressure missing, 2 samples in a row          existing_only
    existing_only      recovered: 3 samples in a row, 30 s since     new_and_existing
                       the first of them, and 10 s in this state

These are the defaults of `admissionPolicy`, so one outlier neither closes nor reopens a provider. Only a new
provider's first sample decides alone. A sample counts as recovered at pressure <= 0.70 while the provider is
closed as overloaded, and at < 0.85 otherwise.

A limit (drained, unhealthy, expired) applies immediately. When it ends, the provider passes through
existing_only and the hold-down before it gets new sessions. If only load keeps it closed after the
hold-down, it counts as overloaded.
"""

import math
from dataclasses import replace
from enum import StrEnum

from grid.contract.overlay import Admission
from praxis_frozen import Frozen


class AdmissionReason(StrEnum):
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
UNKNOWN = frozenset(
    {AdmissionReason.AWAITING_SAMPLE, AdmissionReason.METRICS_MISSING, AdmissionReason.PENDING}
)
# States from which only healthy samples reopen a provider.
_CLOSED_BY_SAMPLES = frozenset(
    {AdmissionReason.OVERLOADED, AdmissionReason.METRICS_MISSING, AdmissionReason.RECOVERING}
)
_SET_BY_LIMITS = (
    frozenset(AdmissionReason) - _CLOSED_BY_SAMPLES - {AdmissionReason.OPEN, AdmissionReason.AWAITING_SAMPLE}
)
# Module-level aliases avoid slow enum attribute lookups in the hot path.
_OPEN, _AWAITING, _OVERLOADED = (
    AdmissionReason.OPEN,
    AdmissionReason.AWAITING_SAMPLE,
    AdmissionReason.OVERLOADED,
)
_NEW_AND_EXISTING, _EXISTING_ONLY = Admission.NEW_AND_EXISTING, Admission.EXISTING_ONLY


class HysteresisPolicy(Frozen):
    """The load thresholds (0..1) and delays (seconds) for closing a provider and reopening it.

    missing: the admission state of a provider whose metrics have no load signal.
    """

    enter: float = 0.85
    exit: float = 0.70
    failures: int = 2
    successes: int = 3
    minimum_state_s: float = 10.0
    hold_down_s: float = 30.0
    missing: Admission = Admission.EXISTING_ONLY


def instantaneous(policy: HysteresisPolicy) -> HysteresisPolicy:
    """Return *policy* without hysteresis, so that each sample takes effect at once."""
    return replace(policy, exit=policy.enter, failures=1, successes=1, minimum_state_s=0.0, hold_down_s=0.0)


class LoadSample(Frozen):
    """One load measurement.

    number: a sequence number, so that a repeated sample counts once.
    pressure: the highest load signal in 0..1, or None if all are missing.
    """

    number: int
    pressure: float | None


class AdmissionLimit(Frozen):
    """An admission state that is forced on a provider whatever its load, and the reason for it.

    A drain, failed health checks or a stale report sets such a limit.
    """

    state: Admission
    reason: AdmissionReason


class AdmissionState(Frozen):
    """A provider's admission state, with the counts of load samples that decide its next change.

    Attributes:
        since: When the state began, in Unix seconds.
        bad: How many samples in a row were overloaded or had no load signal.
        absent: How many samples in a row had no load signal.
        good: How many samples in a row were healthy.
        good_since: When the run of healthy samples began.
        sample: The last sample's sequence number, or None.
        released_at: When the last limit on admission, such as a drain or failed health checks, ended.
    """

    state: Admission
    reason: AdmissionReason
    since: float
    bad: int = 0
    absent: int = 0
    good: int = 0
    good_since: float = 0.0
    sample: int | None = None
    released_at: float = -math.inf


def initial_admission(now: float) -> AdmissionState:
    """Return the state of a new provider, which is closed to new sessions until its first sample."""
    return AdmissionState(_EXISTING_ONLY, _AWAITING, now)


def admit(
    admitted: AdmissionState,
    sample: LoadSample | None,
    limit: AdmissionLimit | None,
    policy: HysteresisPolicy,
    now: float,
) -> AdmissionState:
    """Decide whether a provider takes new sessions, only existing ones, or none.

    The latest *sample* is counted once, however often it is passed. Then the first of these rules applies:

    1. A *limit*, such as a drain, sets the state whatever the load.
    2. A new provider follows its first sample at once.
    3. A run of samples without metrics sets the state that the policy names for that.
    4. An open provider closes after a run of overloaded or empty samples.
    5. A closed provider becomes *overloaded* after a run of such samples that ends in a real one.
    6. A closed provider reopens after a run of healthy samples and the hold-down.

    A provider whose limit has just ended counts as closed, and takes existing sessions again.
    """
    if sample is not None and sample.number != admitted.sample:
        admitted = _count_sample(admitted, sample, policy, now)
    if limit is not None:
        return _apply_limit(admitted, limit, now)
    if admitted.reason is _AWAITING:
        return admitted if sample is None else _apply_first_sample(admitted, sample, policy, now)
    limit_just_ended = admitted.reason in _SET_BY_LIMITS
    if limit_just_ended:
        admitted = replace(admitted, released_at=now)
    if admitted.absent >= policy.failures:
        return _transition(admitted, policy.missing, AdmissionReason.METRICS_MISSING, now)
    if admitted.state is _NEW_AND_EXISTING:
        return _close_if_overloaded(admitted, policy, now)
    if limit_just_ended:
        admitted = _start_recovery(admitted, now)
    is_busy = admitted.bad >= policy.failures and not admitted.absent
    if is_busy and now - admitted.released_at >= policy.hold_down_s:
        # An overloaded provider takes existing sessions, and needs the lower threshold to reopen.
        # If a limit has ended lately, this waits for one hold-down.
        return _transition(admitted, _EXISTING_ONLY, _OVERLOADED, now)
    return _reopen_if_recovered(admitted, policy, now)


def _count_sample(
    admitted: AdmissionState, sample: LoadSample, policy: HysteresisPolicy, now: float
) -> AdmissionState:
    """Update the counts of consecutive overloaded, empty and healthy samples with *sample*."""
    bad = absent = good = 0
    good_since = admitted.good_since
    # Only recovery from an overload has to reach the lower exit threshold.
    recovered = policy.exit if admitted.reason is _OVERLOADED else policy.enter
    if sample.pressure is None:
        bad = admitted.bad + 1
        absent = admitted.absent + 1
    elif sample.pressure >= policy.enter:
        bad = admitted.bad + 1
        is_excluded = admitted.state is Admission.NONE and admitted.reason is AdmissionReason.METRICS_MISSING
        if is_excluded and admitted.absent:
            # Going from excluded to overloaded lets existing sessions back in. That must take real
            # samples, so the empty ones before this one do not count.
            bad = 1
    elif sample.pressure <= recovered:
        good = admitted.good + 1
        if good == 1:
            good_since = now
    return AdmissionState(
        admitted.state,
        admitted.reason,
        admitted.since,
        bad=bad,
        absent=absent,
        good=good,
        good_since=good_since,
        sample=sample.number,
        released_at=admitted.released_at,
    )


def is_stable(admitted: AdmissionState, policy: HysteresisPolicy) -> bool:
    """Return whether a provider is open and cannot close through the passing of time alone.

    Only a new load sample, or a limit such as a drain, can then change its admission state.
    """
    return admitted.reason is _OPEN and admitted.bad < policy.failures


def _apply_limit(admitted: AdmissionState, limit: AdmissionLimit, now: float) -> AdmissionState:
    """Return a provider's admission state under a forced *limit*, such as a drain.

    The count of healthy samples is reset. As an exception, a provider that awaits its first load sample is
    unchanged by an existing_only limit, so that this sample can still open it.
    """
    if admitted.reason is _AWAITING and limit.state is admitted.state:
        return admitted
    return _transition(replace(admitted, good=0), limit.state, limit.reason, now)


def _apply_first_sample(
    admitted: AdmissionState, sample: LoadSample, policy: HysteresisPolicy, now: float
) -> AdmissionState:
    """Return a new provider's admission state, decided by its first load sample alone.

    No hysteresis applies, since there is no earlier state to flap from.
    """
    if sample.pressure is None:
        return _transition(admitted, policy.missing, AdmissionReason.METRICS_MISSING, now)
    if sample.pressure >= policy.enter:
        return _transition(admitted, _EXISTING_ONLY, _OVERLOADED, now)
    return _transition(admitted, _NEW_AND_EXISTING, _OPEN, now)


def _close_if_overloaded(admitted: AdmissionState, policy: HysteresisPolicy, now: float) -> AdmissionState:
    if admitted.bad < policy.failures or now - admitted.since < policy.minimum_state_s:
        return admitted
    return _transition(admitted, _EXISTING_ONLY, _OVERLOADED, now)


def _start_recovery(admitted: AdmissionState, now: float) -> AdmissionState:
    """Return the recovering state, open to existing sessions, after a limit such as a drain has ended.

    The limit kept the count of healthy samples at zero. A healthy sample that arrives as the limit ends
    starts a new streak, which is restored here because a change of state would reset it.
    """
    released = _transition(admitted, _EXISTING_ONLY, AdmissionReason.RECOVERING, now)
    return replace(released, good=admitted.good, good_since=admitted.good_since)


def _reopen_if_recovered(admitted: AdmissionState, policy: HysteresisPolicy, now: float) -> AdmissionState:
    rested = now - admitted.since >= policy.minimum_state_s
    held = admitted.good >= policy.successes and now - admitted.good_since >= policy.hold_down_s
    return _transition(admitted, _NEW_AND_EXISTING, _OPEN, now) if rested and held else admitted


def _transition(
    admitted: AdmissionState, state: Admission, reason: AdmissionReason, now: float
) -> AdmissionState:
    if admitted.state is state:
        return admitted if admitted.reason is reason else replace(admitted, reason=reason)
    return replace(admitted, state=state, reason=reason, since=now, bad=0, good=0)
