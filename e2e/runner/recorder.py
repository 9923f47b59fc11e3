"""Run scenarios under background traffic, record the overlay revisions, and add the verdicts."""

import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from e2e.bounds import Bound
from e2e.lab.fleet import edge_logs
from e2e.lab.grid_lab import EDGE, GridLab
from e2e.runner.fleet_traffic import FLEET_RATE, fleet_senders, join_edge_logs
from e2e.runner.observations import Outage, ProviderKill, RevisionEvent, TrafficSample
from e2e.runner.outages import durations
from e2e.runner.revision_watch import RevisionWatch
from e2e.runner.scenario import Scenario, ScenarioContext, ScenarioResult, Step, StepResult, run_scenario
from e2e.runner.traffic import CONNECTIONS, RATE, Sender, background_traffic, join_access_log
from e2e.runner.verdict import FailedRequest, failed_requests, judge_times, judge_traffic, with_evidence
from forge.api import FaultSpan, MeasuredTime, TimelineEvent, Traffic
from forge.errors import ForgeError

type StepCallback = Callable[[Scenario, Step, StepResult | None], None]
_LOG_FLUSH_S = 0.5
"""The seconds to wait before reading an edge's access log, which is written in batches."""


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
    outages: tuple[Outage, ...] = ()

    @property
    def failed_requests(self) -> tuple[FailedRequest, ...]:
        return failed_requests(self.requests, self.kills, self.outages)

    @property
    def marks(self) -> tuple[TimelineEvent, ...]:
        return self.outcome.marks


def run_scenarios(
    lab: GridLab,
    scenarios: Iterable[Scenario],
    on_step: StepCallback,
    cancel: threading.Event,
    bounds: Mapping[Bound, float] | None = None,
    fleet_rate: float = FLEET_RATE,
) -> tuple[ScenarioRecord, ...]:
    """Run the scenarios in order under background traffic, and return a record of each.

    A failed scenario does not stop the later ones, but setting *cancel* does.

    Args:
        bounds: The user's overrides of the default time bounds.
        fleet_rate: The background requests per second in grid-fleet scenarios.
    """
    records = []
    for scenario in scenarios:
        if cancel.is_set():
            break
        run = ScenarioContext(lab, cancel=cancel, bounds=bounds or {})
        records.append(_record(scenario, run, on_step, fleet_rate))
    return tuple(records)


def _record(
    scenario: Scenario, run: ScenarioContext, on_step: StepCallback, fleet_rate: float
) -> ScenarioRecord:
    lab, started, on_fleet = run.lab, time.time(), scenario.on_fleet
    senders = fleet_senders(lab) if on_fleet else [Sender(lab.client()) for _ in range(CONNECTIONS)]
    # A fleet scenario uses the revisions only for its timeline.
    watch = RevisionWatch(lab, run.revisions, poll_s=1.0) if on_fleet else RevisionWatch(lab, run.revisions)
    rate = fleet_rate if on_fleet else RATE

    def keep(traffic: Traffic) -> None:
        run.traffic = traffic

    # Each call reports the crashes since the last one. This call discards earlier crashes, so that they do
    # not fail this scenario.
    _crashes(lab)
    with watch.running(), background_traffic(senders, rate, keep) as samples:
        outcome = run_scenario(scenario, run, lambda step, done: on_step(scenario, step, done))
    sent, ended = tuple(samples), time.time()
    time.sleep(_LOG_FLUSH_S)
    since_s = int(ended - started) + 30
    with suppress(ForgeError):  # without the log, no failure is blamed on a provider
        if on_fleet:
            sent = join_edge_logs(sent, edge_logs(lab, since_s))
        else:
            sent = join_access_log(sent, lab.log(EDGE, since_s))
    if not outcome.skipped:
        for bound, times in zip((Bound.REQUEST, Bound.HANG), durations(sent, run.outages), strict=True):
            if times:
                run.measure(bound, max(times))
        served = judge_traffic(sent, run.kills, ended, run.outages if on_fleet else None)
        served = with_evidence(served, sent, _faults(lab, started), _crashes(lab), rate * (ended - started))
        outcome = replace(outcome, verdicts=(served, judge_times(run.measured, ended)))
        for verdict in outcome.verdicts:
            on_step(scenario, Step(verdict.title), verdict)
    revisions, kills, measured = tuple(run.revisions), tuple(run.kills), tuple(run.measured)
    return ScenarioRecord(outcome, sent, revisions, started, ended, kills, measured, tuple(run.outages))


def _faults(lab: GridLab, since: float) -> list[FaultSpan]:
    with suppress(ForgeError):  # a lab that cannot be read has failed its steps
        return [span for span in lab.api.fault.spans() if span.at >= since]
    return []


def _crashes(lab: GridLab) -> str:
    """Describe the lab's services that exited without an injected fault since the last call.

    Returns "" if there are none, and an error message if the lab cannot be read.
    """
    try:
        lab.api.assert_no_crashes()
    except AssertionError as crashed:
        return str(crashed).partition(". ")[0]
    except ForgeError as error:
        return f"cannot tell whether a service crashed: {error.what}"
    return ""
