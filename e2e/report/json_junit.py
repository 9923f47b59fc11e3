"""Format a run as JSON and as JUnit XML."""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any

from e2e.report.failover_times import FailoverTimes, Percentiles
from e2e.runner.recorder import ScenarioRecord
from e2e.runner.scenario import StepResult
from e2e.runner.verdict import FailedRequest
from forge.api import JUnitCase, JUnitSuite, junit_xml

API_VERSION = "e2e.praxis.dev/v1alpha1"
STAGE_LABELS = {
    "detected": "Detection and render",
    "synced": "Overlay sync",
    "accepted": "Gateway reload",
    "converged": "Total convergence time",
    "answered": "First response after the fault",
    "slowest_ms": "Slowest request while converging",
}
_MIN_SAMPLES_FOR_P99 = 100


@dataclass(frozen=True, slots=True)
class RunReport:
    """The results of one `grid-e2e run`.

    Attributes:
        machine: A description of the host.
        accept: Seconds from overlay render to gateway reload.
        limits: The runtime's limitations.
        required: The scenarios that `--only` named.
        repaired: The drift that was repaired before the first scenario.
        is_interrupted: Whether SIGINT or SIGTERM arrived before the scenarios ended.
    """

    environment: str
    runtime: str
    machine: str
    at: float
    records: tuple[ScenarioRecord, ...]
    failovers: tuple[FailoverTimes, ...] = ()
    accept: Percentiles | None = None
    limits: tuple[str, ...] = ()
    required: tuple[str, ...] = ()
    repaired: tuple[str, ...] = ()
    is_interrupted: bool = False

    @property
    def unproved(self) -> str:
        """Why the run must fail whatever its steps showed, or "" if there is no such reason.

        That is when a scenario that `--only` named was skipped or did not run, when the run was interrupted,
        or when no scenario ran.
        """
        ran = {record.outcome.scenario.name for record in self.records if not record.outcome.skipped}
        skipped = {record.outcome.scenario.name for record in self.records if record.outcome.skipped}
        missing = [name for name in dict.fromkeys(self.required) if name in skipped or name not in ran]
        if missing:
            return f"--only names {', '.join(missing)}, which did not run"
        if self.is_interrupted:
            return "the run was interrupted"
        return "" if ran else "no scenario ran"

    @property
    def ok(self) -> bool:
        return not self.unproved and all(record.outcome.ok for record in self.records)


def as_json(result: RunReport) -> str:
    document = {
        "apiVersion": API_VERSION,
        "environment": result.environment,
        "runtime": result.runtime,
        "machine": result.machine,
        "at": result.at,
        "ok": result.ok,
        "unproved": result.unproved or None,
        "repaired": list(result.repaired),
        "limits": list(result.limits),
        "scenarios": [_scenario(record) for record in result.records],
        "failover": {
            "runs": [asdict(f) for f in result.failovers],
            "spread": {
                name: _percentiles(percentiles)
                for name, percentiles in stage_percentiles(result.failovers).items()
            },
            "acceptedAfterRender": _percentiles(result.accept),
        },
    }
    return json.dumps(document, indent=1, ensure_ascii=False)


def stage_percentiles(failovers: Sequence[FailoverTimes]) -> dict[str, Percentiles | None]:
    """Return each failover stage's percentiles over all runs."""
    parts = ("detected", "synced", "accepted", "converged", "answered", "slowest_ms")
    return {
        part: Percentiles.of([v for f in failovers if (v := getattr(f, part)) is not None]) for part in parts
    }


def format_percentiles(percentiles: Percentiles, stage: str = "") -> str:
    """Format the median, p99 and maximum of a sample, leaving out those that it is too small for.

    A *stage* whose name ends in `_ms` is in milliseconds, and any other in seconds.
    """
    value = ("{:.0f} ms" if stage.endswith("_ms") else "{:.3f} s").format
    if percentiles.count == 1:
        return value(percentiles.max)
    p99 = f", p99 {value(percentiles.p99)}" if percentiles.count >= _MIN_SAMPLES_FOR_P99 else ""
    return f"median {value(percentiles.p50)}{p99}, max {value(percentiles.max)} ({percentiles.count} samples)"


def as_junit(result: RunReport) -> str:
    """Format each scenario as a test suite and each step as a test case."""
    suites = []
    for record in result.records:
        outcome = record.outcome
        cases = [_case(step) for step in outcome.results]
        why_not_run = outcome.skipped or "an earlier step failed"
        cases += [JUnitCase(step.title, skipped=why_not_run) for step in outcome.not_run]
        suites.append(JUnitSuite(outcome.scenario.name, cases, record.ended_at - record.at))
    if result.unproved:
        suites.append(JUnitSuite("run", [JUnitCase("The scenarios ran.", failure=result.unproved)], 0.0))
    return junit_xml("grid-e2e", suites)


def _case(step: StepResult) -> JUnitCase:
    return JUnitCase(
        step.title,
        failure=step.fault[:500],
        skipped=step.skipped,
        output="\n".join(f"{e.claim}: {e.seen} ({e.within_s:.2f} s)" for e in step.evidence),
        seconds=step.ended_at - step.at,
    )


def _scenario(record: ScenarioRecord) -> dict[str, Any]:
    outcome = record.outcome
    return {
        "name": outcome.scenario.name,
        "intent": outcome.scenario.intent,
        "ok": outcome.ok,
        "skipped": outcome.skipped or None,
        "at": record.at,
        "endedAt": record.ended_at,
        "steps": [_step(step) for step in outcome.steps],
        "notPlayed": [step.title for step in outcome.not_run],
        "marks": [asdict(mark) for mark in outcome.marks],
        "requests": {"sent": len(record.requests), "failed": sum(not s.ok for s in record.requests)},
        "verdicts": [_step(verdict) for verdict in outcome.verdicts],
        "failedRequests": [_failed_request(failure) for failure in record.failed_requests],
        "timings": [
            {"name": t.name, "seconds": t.seconds, "bound": t.bound_s, "ok": t.ok} for t in record.timings
        ],
        "revisions": [{"at": n.at, "place": n.stage, "revision": n.revision} for n in record.revisions],
    }


def _failed_request(failure: FailedRequest) -> dict[str, Any]:
    request = failure.request
    return {
        "at": request.at,
        "endedAt": request.ended_at,
        "requestId": request.request_id,
        "status": request.status,
        "cluster": request.cluster,
        "cause": failure.cause,
        "inFlightAtKill": failure.in_flight,
        "explained": failure.is_explained,
    }


def _step(step: StepResult) -> dict[str, Any]:
    return {
        "title": step.title,
        "ok": step.ok,
        "fault": step.fault or None,
        "skipped": step.skipped or None,
        "at": step.at,
        "endedAt": step.ended_at,
        "evidence": [asdict(evidence) for evidence in step.evidence],
    }


def _percentiles(percentiles: Percentiles | None) -> dict[str, Any] | None:
    return None if percentiles is None else asdict(percentiles)
