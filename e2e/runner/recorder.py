"""Run scenarios under background traffic, record the overlay revisions, and add the verdicts."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from subprocess import TimeoutExpired

from e2e.bounds import Bound
from e2e.lab.forge_cli import ForgeFailed
from e2e.lab.grid_lab import EDGE, Lab
from e2e.runner.observations import Kill, Mark, Noted, Sent, Timing
from e2e.runner.revision_watch import Watch
from e2e.runner.scenario import Done, Played, Run, Scenario, Step, play
from e2e.runner.traffic import Traffic, located
from e2e.runner.verdict import FailedRequest, failed_requests, judge_times, judge_traffic

Tell = Callable[[Scenario, Step, Done | None], None]


@dataclass(frozen=True, slots=True)
class Record:
    """One playing with all that was seen beside it. sent: traffic, with the cluster that answered each.
    noted: revisions. at, ended_at: Unix seconds."""

    played: Played
    sent: tuple[Sent, ...]
    noted: tuple[Noted, ...]
    at: float
    ended_at: float
    kills: tuple[Kill, ...] = ()
    timings: tuple[Timing, ...] = ()

    @property
    def failed_requests(self) -> tuple[FailedRequest, ...]:
        return failed_requests(self.sent, self.kills)

    @property
    def marks(self) -> tuple[Mark, ...]:
        return self.played.marks


def play_all(
    lab: Lab,
    scenarios: Sequence[Scenario],
    tell: Tell,
    cancel: threading.Event,
    bounds: Mapping[Bound, float] | None = None,
) -> tuple[Record, ...]:
    """Run every scenario in order, also after one has failed. bounds: overrides of the defaults."""
    records = []
    for scenario in scenarios:
        if cancel.is_set():
            break
        records.append(_record(scenario, Run(lab, cancel=cancel, bounds=bounds or {}), tell))
    return tuple(records)


def _record(scenario: Scenario, run: Run, tell: Tell) -> Record:
    traffic, begun = Traffic(run.lab), time.time()
    with Watch(run.lab, run.revisions).looking(), traffic.flowing():
        played = play(scenario, run, lambda step, done: tell(scenario, step, done))
    sent, ended = traffic.sent, time.time()
    with suppress(ForgeFailed, TimeoutExpired):  # without the log, no failure is attributed to a kill
        sent = located(sent, run.lab.log(EDGE, int(ended - begun) + 30))
    if not played.skipped:
        if durations := [request.took_s for request in sent if request.ok]:
            run.measure(Bound.REQUEST, max(durations))
        verdicts = (judge_traffic(sent, run.kills, ended), judge_times(run.measured, ended))
        played = replace(played, verdicts=verdicts)
        for verdict in verdicts:
            tell(scenario, Step(verdict.title), verdict)
    return Record(played, sent, tuple(run.revisions), begun, ended, tuple(run.kills), tuple(run.measured))
