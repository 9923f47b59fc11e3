"""Run scenarios under background traffic, record the overlay revisions, and add the verdicts."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from subprocess import TimeoutExpired

from e2e.bounds import Bound
from e2e.lab.forge_cli import ForgeCommandFailed
from e2e.lab.grid_lab import EDGE, GridLab
from e2e.runner.observations import MeasuredTime, ProviderKill, RevisionEvent, TimelineEvent, TrafficSample
from e2e.runner.revision_watch import RevisionWatch
from e2e.runner.scenario import Scenario, ScenarioContext, ScenarioResult, Step, StepResult, run_scenario
from e2e.runner.traffic import BackgroundTraffic, join_access_log
from e2e.runner.verdict import FailedRequest, failed_requests, judge_times, judge_traffic

StepCallback = Callable[[Scenario, Step, StepResult | None], None]


@dataclass(frozen=True, slots=True)
class ScenarioRecord:
    """A scenario's outcome with the traffic and overlay revisions seen meanwhile. Times are Unix seconds."""

    outcome: ScenarioResult
    requests: tuple[TrafficSample, ...]
    revisions: tuple[RevisionEvent, ...]
    at: float
    ended_at: float
    kills: tuple[ProviderKill, ...] = ()
    timings: tuple[MeasuredTime, ...] = ()

    @property
    def failed_requests(self) -> tuple[FailedRequest, ...]:
        return failed_requests(self.requests, self.kills)

    @property
    def marks(self) -> tuple[TimelineEvent, ...]:
        return self.outcome.marks


def run_scenarios(
    lab: GridLab,
    scenarios: Sequence[Scenario],
    on_step: StepCallback,
    cancel: threading.Event,
    bounds: Mapping[Bound, float] | None = None,
) -> tuple[ScenarioRecord, ...]:
    """Run every scenario in order, also after one has failed. bounds: overrides of the defaults."""
    records = []
    for scenario in scenarios:
        if cancel.is_set():
            break
        records.append(_record(scenario, ScenarioContext(lab, cancel=cancel, bounds=bounds or {}), on_step))
    return tuple(records)


def _record(scenario: Scenario, run: ScenarioContext, on_step: StepCallback) -> ScenarioRecord:
    traffic, started = BackgroundTraffic(run.lab), time.time()
    with RevisionWatch(run.lab, run.revisions).running(), traffic.running():
        outcome = run_scenario(scenario, run, lambda step, done: on_step(scenario, step, done))
    sent, ended = traffic.sent, time.time()
    with suppress(ForgeCommandFailed, TimeoutExpired):  # without the log, no failure is attributed to a kill
        sent = join_access_log(sent, run.lab.log(EDGE, int(ended - started) + 30))
    if not outcome.skipped:
        if durations := [request.took_s for request in sent if request.ok]:
            run.measure(Bound.REQUEST, max(durations))
        verdicts = (judge_traffic(sent, run.kills, ended), judge_times(run.measured, ended))
        outcome = replace(outcome, verdicts=verdicts)
        for verdict in verdicts:
            on_step(scenario, Step(verdict.title), verdict)
    return ScenarioRecord(
        outcome, sent, tuple(run.revisions), started, ended, tuple(run.kills), tuple(run.measured)
    )
