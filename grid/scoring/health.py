"""Derive a provider's health from consecutive probe results.

              3 not OK in a row                        2 OK in a row
    any state ─────────────────► degraded | unavailable ────────────► available

A degraded provider responds with errors; an unavailable one does not respond. The streak's last result
selects which, and switching between the two takes another full streak. Providers start as pending.
"""

from dataclasses import replace
from enum import StrEnum

from praxis_frozen import Frozen


class ProbeResult(StrEnum):
    """The result of one health probe. UNTRUSTED means that the TLS handshake failed."""

    OK = "ok"
    ERROR = "error"
    NO_ANSWER = "no_answer"
    UNTRUSTED = "untrusted"


class ProviderPhase(StrEnum):
    """The values of an InferenceProvider's `status.phase`."""

    PENDING = "Pending"
    AVAILABLE = "Available"
    DEGRADED = "Degraded"
    UNAVAILABLE = "Unavailable"


_FAILED = {
    ProbeResult.ERROR: ProviderPhase.DEGRADED,
    ProbeResult.NO_ANSWER: ProviderPhase.UNAVAILABLE,
    ProbeResult.UNTRUSTED: ProviderPhase.UNAVAILABLE,
}


class HealthThresholds(Frozen):
    """Consecutive probe results needed to become unhealthy and healthy."""

    failures: int = 3
    successes: int = 2


class HealthState(Frozen):
    """A provider's health phase, with the counts of health probe results that decide its next change.

    Attributes:
        since: When the phase began, in Unix seconds.
        failures, successes: How many probes in a row have failed or succeeded.
        repeats: How many results in a row were equal to `last`.
    """

    phase: ProviderPhase
    since: float
    failures: int = 0
    successes: int = 0
    last: ProbeResult | None = None
    repeats: int = 0


def initial_health(now: float) -> HealthState:
    """Return the pending state used before the first probe."""
    return HealthState(ProviderPhase.PENDING, now)


def record_probe(
    health: HealthState, verdict: ProbeResult, thresholds: HealthThresholds, now: float
) -> HealthState:
    """Return the health state after one more probe result."""
    repeats = health.repeats + 1 if verdict is health.last else 1
    if verdict is ProbeResult.OK:
        health = HealthState(health.phase, health.since, 0, health.successes + 1, verdict, repeats)
        return (
            _transition(health, ProviderPhase.AVAILABLE, now)
            if health.successes >= thresholds.successes
            else health
        )
    health = HealthState(health.phase, health.since, health.failures + 1, 0, verdict, repeats)
    streak = health.repeats if health.phase in _FAILED.values() else health.failures
    return _transition(health, _FAILED[verdict], now) if streak >= thresholds.failures else health


def _transition(health: HealthState, phase: ProviderPhase, now: float) -> HealthState:
    return health if health.phase is phase else replace(health, phase=phase, since=now)
