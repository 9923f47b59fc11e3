"""Decide from one sample whether a starting service is ready, failed or still pending.

with a health check   ready at the first passing probe; failed after `retries` consecutive
                      failures past the start period
without one           ready after running for `SETTLE_S`
exited                ready with exit code 0, failed with any other
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum

from forge.plan.resources import HealthCheck
from forge.plan.values import Condition, Observed, Phase

SETTLE_S = 0.4
"""Uptime after which a service without a health check counts as started. A program that cannot start exits
within tens of milliseconds (50 ms for an interpreter with a bad argument).
"""

MAX_RESTARTS = 3
"""Number of restarts during `up` after which a service counts as failed."""
MAX_COMPOSE_RESTARTS = 9
"""Compose files often let a service crash until its database is up. Docker's backoff makes this 25 s."""


class GateState(StrEnum):
    WAITING = "waiting"
    READY = "ready"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class GateResult:
    """A health gate's state. Pass `failures`, the consecutive failed probes, to the next evaluation."""

    state: GateState
    detail: str = ""
    failures: int = 0


@dataclass(frozen=True, slots=True)
class ServiceSample:
    """One observation of a service.

    age_s: time since it started or the wait began, whichever is later. probe_ok: None if no probe ran.
    """

    observed: Observed | None
    age_s: float
    restarts: int = 0
    probe_ok: bool | None = None
    probe_detail: str = ""


def evaluate_gate(
    condition: Condition,
    check: HealthCheck | None,
    sample: ServiceSample,
    failures: int = 0,
    max_restarts: int = MAX_RESTARTS,
) -> GateResult:
    """Evaluate a service sample against *condition*. `failures` comes from the previous result."""
    if sample.observed is None:
        return GateResult(GateState.FAILED, "the service no longer exists")
    match sample.observed.phase:
        case Phase.COMPLETED:
            return GateResult(GateState.READY, "completed")
        case Phase.FAILED:
            return GateResult(GateState.FAILED, f"exited with {sample.observed.exit_code}")
        case Phase.STOPPED:
            return GateResult(GateState.FAILED, "it was stopped")
        case Phase.BROKEN:
            return GateResult(GateState.FAILED, sample.observed.detail or "it never started")
        case _:
            pass
    if sample.restarts >= max_restarts:
        code = sample.observed.exit_code
        return GateResult(
            GateState.FAILED, f"keeps exiting (last with {code}), restarted {sample.restarts} times"
        )
    if condition is Condition.COMPLETED:
        return GateResult(GateState.WAITING, "running")
    if condition is Condition.STARTED or check is None:
        return _evaluate_uptime(sample)
    return _evaluate_probe(check, sample, failures)


def _evaluate_uptime(sample: ServiceSample) -> GateResult:
    up = sample.observed is not None and sample.observed.phase is Phase.RUNNING and sample.age_s >= SETTLE_S
    return GateResult(GateState.READY, "running") if up else GateResult(GateState.WAITING, "starting")


def _evaluate_probe(check: HealthCheck, sample: ServiceSample, failures: int) -> GateResult:
    if sample.probe_ok is None:
        return GateResult(GateState.WAITING, "starting", failures)
    if sample.probe_ok:
        return GateResult(GateState.READY, "healthy")
    count = failures + 1 if sample.age_s >= check.start_period_s else 0
    waiting = GateResult(GateState.WAITING, sample.probe_detail, count)
    if count < check.retries:
        return waiting
    times = "once" if count == 1 else f"{count} times in a row"
    return replace(waiting, state=GateState.FAILED, detail=f"failed {times}: {sample.probe_detail}")
