"""The circuit breaker as a pure state machine.

    closed ──failures in a row──► open ──window over──► half-open ──probe ok──► closed
                                   ▲                        └──probe failed──┘

While the circuit is open, only the probe's outcome counts; requests admitted earlier are ignored.
"""

import math
from dataclasses import dataclass, replace


@dataclass(frozen=True, slots=True)
class BreakerSettings:
    """Circuit breaker thresholds.

    failures: consecutive failures that open the circuit.
    window_s: the seconds that the circuit stays open before a probe.
    probe_s: after this long, an unfinished probe counts as lost and another may start.
    """

    failures: int = 5
    window_s: float = 10.0
    probe_s: float = 30.0


@dataclass(frozen=True, slots=True)
class BreakerState:
    """Consecutive failures, and when the circuit opened and its probe started, on the caller's clock."""

    failures: int = 0
    opened_at: float | None = None
    probe_at: float | None = None


@dataclass(frozen=True, slots=True)
class BreakerAdmission:
    """The breaker's decision on one request.

    after: the breaker's state after this decision.
    probe: True if the request is the half-open probe; pass this on to `record`.
    retry_after_s: the seconds to wait if the request is not allowed.
    """

    after: BreakerState
    allowed: bool
    probe: bool = False
    retry_after_s: int = 0


def admit(breaker: BreakerState, settings: BreakerSettings, now: float) -> BreakerAdmission:
    """Decide whether the breaker lets a request through."""
    if breaker.opened_at is None:
        return BreakerAdmission(breaker, allowed=True)
    waits_until = breaker.opened_at + settings.window_s
    if breaker.probe_at is not None:
        waits_until = max(waits_until, breaker.probe_at + settings.probe_s)
    if now < waits_until:
        known = breaker.probe_at is None
        return BreakerAdmission(
            breaker, allowed=False, retry_after_s=math.ceil(waits_until - now) if known else 1
        )
    return BreakerAdmission(replace(breaker, probe_at=now), allowed=True, probe=True)


def record(
    breaker: BreakerState, settings: BreakerSettings, now: float, *, ok: bool, probe: bool
) -> BreakerState:
    """Return the circuit breaker's new state after an admitted request has succeeded or failed.

    While the circuit is open, only the outcome of the half-open *probe* changes the state.
    """
    if breaker.opened_at is not None:
        if not probe:
            return breaker
        return BreakerState() if ok else BreakerState(settings.failures, opened_at=now)
    if ok:
        return breaker if not breaker.failures else BreakerState()
    failures = breaker.failures + 1
    return BreakerState(failures, opened_at=now if failures >= settings.failures else None)


def forget_probe(breaker: BreakerState) -> BreakerState:
    """Discard an inconclusive probe, such as one whose client left, so that another can start at once."""
    return replace(breaker, probe_at=None)
