"""Apply a container probe's success and failure thresholds, and time its next check. No I/O.

A probe starts or stops passing only after enough consecutive results. Until a readiness or startup probe
first passes, it runs more often than its period, because lab programs start quickly. These extra checks can
pass the probe, but at most one failure per period counts.
"""

from dataclasses import replace
from enum import StrEnum

from forge.embedded.api.machinery.values import Json
from praxis_frozen import Frozen

_FIRST_S = 0.04
_EAGER_CAP_S = 1.0


class ProbeKind(StrEnum):
    STARTUP = "Startup"
    READINESS = "Readiness"
    LIVENESS = "Liveness"


class ProbeSettings(Frozen):
    """A probe's timing and thresholds."""

    delay_s: float
    period_s: float
    timeout_s: float
    successes: int
    failures: int


def rule(probe: Json) -> ProbeSettings:
    return ProbeSettings(
        float(probe.get("initialDelaySeconds") or 0),
        float(probe.get("periodSeconds") or 10),
        float(probe.get("timeoutSeconds") or 1),
        int(probe.get("successThreshold") or 1),
        int(probe.get("failureThreshold") or 3),
    )


class ProbeState(Frozen):
    """The accumulated results of a container's startup, readiness or liveness probe.

    Attributes:
        passed: True if the probe currently counts as passing, after its thresholds are applied.
        last: True if the latest check succeeded.
        row: How many counted checks in a row had the same result as the latest.
        ever: True if the probe has passed at least once. A liveness probe starts that way.
        failed: True if the latest check failed and reached or exceeded the failure threshold.
        eager: The number of checks so far, which stretches the interval until the first pass.
        counted_at: The monotonic time of the last check that counted towards a threshold.
    """

    passed: bool
    last: bool = False
    row: int = 0
    ever: bool = False
    failed: bool = False
    eager: int = 0
    counted_at: float = 0.0


def initial_state(kind: ProbeKind) -> ProbeState:
    """Return a probe's state before its first check: only a liveness probe starts as passing."""
    return ProbeState(passed=kind is ProbeKind.LIVENESS, ever=kind is ProbeKind.LIVENESS)


def record_result(state: ProbeState, rule: ProbeSettings, now: float, *, ok: bool) -> ProbeState:
    """Return a probe's state after one more result, applying its success and failure thresholds.

    Until the probe first passes, a failure less than one period after the last counted result is not counted.
    *now* is in monotonic seconds.
    """
    early = not state.ever and state.counted_at and now - state.counted_at < rule.period_s
    # The extra checks run many times per period. If their failures counted, a startup probe would reach its
    # threshold and kill the container far sooner than on Kubernetes.
    if not ok and early:
        return replace(
            state,
            failed=False,
            eager=state.eager + 1,
            last=False,
            row=0 if state.last else state.row,
        )
    row = state.row + 1 if ok == state.last and state.row else 1
    passed = state.passed
    if ok and row >= rule.successes:
        passed = True
    elif not ok and row >= rule.failures:
        passed = False
    return ProbeState(
        passed=passed,
        last=ok,
        row=row,
        ever=state.ever or passed,
        failed=not ok and row >= rule.failures,
        eager=state.eager + 1,
        counted_at=now,
    )


def was_counted(before: ProbeState, after: ProbeState) -> bool:
    """Return whether the probe result between two states counted towards a threshold.

    Until a probe first passes, it runs more often than its period. Failures of those extra checks do not
    count.
    """
    return before.counted_at != after.counted_at


def wait_s(state: ProbeState, rule: ProbeSettings) -> float:
    """Return the seconds until a probe's next check: its period, or less until it has first passed."""
    if state.ever:
        return rule.period_s
    return float(min(rule.period_s, _EAGER_CAP_S, _FIRST_S * 1.5 ** min(state.eager, 20)))
