"""Probe thresholds and scheduling. No I/O.

A probe's state changes only after enough consecutive results. Until a readiness or startup probe first
passes, it runs more often than its period, because lab programs start quickly. These early checks can pass
the probe but never fail it.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum

from forge.embedded.api.machinery.values import Json

_FIRST_S = 0.04
_EAGER_CAP_S = 1.0


class Kind(StrEnum):
    STARTUP = "Startup"
    READINESS = "Readiness"
    LIVENESS = "Liveness"


@dataclass(frozen=True, slots=True)
class Rule:
    """A probe's timing and thresholds."""

    delay_s: float
    period_s: float
    timeout_s: float
    successes: int
    failures: int


def rule(probe: Json) -> Rule:
    return Rule(
        float(probe.get("initialDelaySeconds") or 0),
        float(probe.get("periodSeconds") or 10),
        float(probe.get("timeoutSeconds") or 1),
        int(probe.get("successThreshold") or 1),
        int(probe.get("failureThreshold") or 3),
    )


@dataclass(frozen=True, slots=True)
class Standing:
    """The accumulated results of a probe.

    passed: the current verdict.
    last, row: the last result and how often it has occurred in a row.
    ever: whether it has ever passed.
    failed: whether the latest check met the failure threshold.
    """

    passed: bool
    last: bool = False
    row: int = 0
    ever: bool = False
    failed: bool = False
    eager: int = 0
    counted_at: float = 0.0


def begin(kind: Kind) -> Standing:
    """Return the initial state: liveness passes, while readiness and startup do not."""
    return Standing(passed=kind is Kind.LIVENESS, ever=kind is Kind.LIVENESS)


def judge(standing: Standing, rule: Rule, now: float, *, ok: bool) -> Standing:
    """Return the state after one more result. *now* is in monotonic seconds."""
    early = not standing.ever and standing.counted_at and now - standing.counted_at < rule.period_s
    if not ok and early:
        return replace(
            standing,
            failed=False,
            eager=standing.eager + 1,
            last=False,
            row=0 if standing.last else standing.row,
        )
    row = standing.row + 1 if ok == standing.last and standing.row else 1
    passed = standing.passed
    if ok and row >= rule.successes:
        passed = True
    elif not ok and row >= rule.failures:
        passed = False
    return Standing(
        passed=passed,
        last=ok,
        row=row,
        ever=standing.ever or passed,
        failed=not ok and row >= rule.failures,
        eager=standing.eager + 1,
        counted_at=now,
    )


def was_counted(before: Standing, after: Standing) -> bool:
    """Return whether the latest result counted towards a threshold, which early failures do not."""
    return before.counted_at != after.counted_at


def wait_s(standing: Standing, rule: Rule) -> float:
    """Return the seconds until the next check."""
    if standing.ever:
        return rule.period_s
    return float(min(rule.period_s, _EAGER_CAP_S, _FIRST_S * 1.5 ** min(standing.eager, 20)))
