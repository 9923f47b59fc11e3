"""Derive a provider's health from consecutive probe results.

              3 not OK in a row                        2 OK in a row
    any state ─────────────────► degraded | unavailable ────────────► available

A degraded provider responds with errors; an unavailable one does not respond. The streak's last result
selects which, and switching between the two takes another full streak. Providers start as pending.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum


class Verdict(StrEnum):
    """The result of one health probe. UNTRUSTED means that the TLS handshake failed."""

    OK = "ok"
    ERROR = "error"
    NO_ANSWER = "no_answer"
    UNTRUSTED = "untrusted"


class Phase(StrEnum):
    """The values of an InferenceProvider's `status.phase`."""

    PENDING = "Pending"
    AVAILABLE = "Available"
    DEGRADED = "Degraded"
    UNAVAILABLE = "Unavailable"


_FAILED = {
    Verdict.ERROR: Phase.DEGRADED,
    Verdict.NO_ANSWER: Phase.UNAVAILABLE,
    Verdict.UNTRUSTED: Phase.UNAVAILABLE,
}


@dataclass(frozen=True, slots=True)
class Thresholds:
    """Consecutive probe results needed to become unhealthy and healthy."""

    failures: int = 3
    successes: int = 2


@dataclass(frozen=True, slots=True)
class Health:
    """A health phase with its probe counters.

    since: when the phase began, in Unix seconds.
    failures, successes: the current streak.
    repeats: consecutive results equal to `last`.
    """

    phase: Phase
    since: float
    failures: int = 0
    successes: int = 0
    last: Verdict | None = None
    alike: int = 0


def unknown(now: float) -> Health:
    """Return the pending state used before the first probe."""
    return Health(Phase.PENDING, now)


def probed(health: Health, verdict: Verdict, thresholds: Thresholds, now: float) -> Health:
    """Return the health state after one more probe result."""
    health = replace(health, last=verdict, alike=health.alike + 1 if verdict is health.last else 1)
    if verdict is Verdict.OK:
        health = replace(health, successes=health.successes + 1, failures=0)
        return _moved(health, Phase.AVAILABLE, now) if health.successes >= thresholds.successes else health
    health = replace(health, failures=health.failures + 1, successes=0)
    streak = health.alike if health.phase in _FAILED.values() else health.failures
    return _moved(health, _FAILED[verdict], now) if streak >= thresholds.failures else health


def _moved(health: Health, phase: Phase, now: float) -> Health:
    return health if health.phase is phase else replace(health, phase=phase, since=now)
