"""The lab of a sweep: bring it up, renew it between rounds, and collect its report."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.api import Lab
from forge.api.runner import OnEvent, Runner
from forge.api.timeline import Timeline
from forge.app import lab as labs
from forge.app import stop, up
from forge.app.faults import renewal, survey
from forge.app.live_services import observe_services
from forge.app.logs.bundle import workload_logs
from forge.app.run_options import RunListener, RunOptions
from forge.errors import ForgeError, Unhealthy, UsageError
from forge.host.mount_writes import MountWatch
from forge.plan.faults import FaultTarget
from forge.plan.interfaces.progress import Cancel
from forge.plan.lifetimes import may_end_within
from forge.plan.renewal import (
    LabFacts,
    LabSurvey,
    Renewal,
    StaleSetup,
    loss_by_edit,
    repeated_jobs,
    services_to_end,
    stale_setups,
    survey_of,
)
from forge.plan.reports.run import RunOutcome
from forge.plan.values import Phase, Plan
from forge.spec.lifetime import Lifetime
from forge.sweep.workloads import (
    list_items,
    losses_by_step,
    running_workloads,
    setup_obstacles,
    with_clusters,
)

_HALF_STARTED = (
    "the sweep has stopped the lab and could not start all of it again. "
    "Correct the service, and run `praxis-forge up`"
)
_LOG_TAIL = 1000
_POLL_S = 0.3
_STAY_UP_S = 0.5
"""The minimum uptime after a renewal. The sweep's requests then show that a server without a probe works."""


class Rounds:
    """Renews as much of a lab as forge/plan/renewal.py allows.

    Attributes:
        facts: What decides the renewal.
        has_halted: The sweep has ended the lab's programs at least once.
        is_halted: It has not started them again yet.
    """

    def __init__(self, located: labs.Lab, options: RunOptions) -> None:
        self._located = located
        self._runner = Runner(located, replace(options, repeats_one_offs=False))
        self._timeline = Timeline(self._runner)
        self._mounts: dict[str, MountWatch] = {}
        self._began_at = math.inf
        self._workloads: list[FaultTarget] = []
        self.lab = Lab(located, options, timeline=self._timeline)
        self.facts = LabFacts()
        self.has_halted = False
        self.is_halted = False

    @property
    def survey(self) -> LabSurvey:
        return survey_of(self.facts)

    def begin(self, on_event: OnEvent) -> None:
        """Find what the lab holds, and bring it up."""
        self._runner.change(partial(renewal.wake, self._located))
        with self._runner.reading() as options:
            self.facts = survey.find_facts(self._located, options)
        self._mounts = survey.watch_mounts(self._located, self.facts.services)
        self._look_at_mounts()
        self._refuse_losing_edits()
        if self.facts.jobs and self.survey.renewal is Renewal.DISCARD:  # it is stopped, and has no data
            self._halt(Renewal.DISCARD)
        self._runner.apply(self._up, on_event)
        self.is_halted = False
        self._timeline.find_crashes(report=False)
        if self.lab.spec().clusters:
            self._survey_clusters()

    def _up(self, listener: RunListener, cancel: Cancel, options: RunOptions) -> tuple[Plan, RunOutcome]:
        use_case = stop.start if self.lab.is_up else up.up
        return use_case(self._located, replace(listener, plan=self._refuse_repeats), cancel, options)

    def _refuse_losing_edits(self) -> None:
        losses = []
        for key in self.facts.edited:
            record = self._located.state().resources.get(key)
            if key.kind == "service" and loss_by_edit(self.facts, key.name):
                losses.append(f"{key}: {loss_by_edit(self.facts, key.name)}")
            elif record is not None:
                losses += losses_by_step(self.lab, record)
        if losses:
            raise UsageError(
                "FG0874",
                "the sweep does not apply an edit that may delete data",
                why="\n".join(losses),
                hint="undo the edit, or accept it with `praxis-forge up`, and then sweep again",
                changed=False,
            )

    def _refuse_repeats(self, plan: Plan) -> None:
        repeated = repeated_jobs(plan, self.survey.held_jobs)
        if repeated:
            raise UsageError(
                "FG0874",
                f"the sweep would run the job {', '.join(repeated)} again, on data that it did not make",
                why="the job has changed, failed or been removed since it ran",
                hint="if it may run, use `praxis-forge up`, and then sweep again",
                changed=self.has_halted,
            )

    def _look_at_mounts(self) -> None:
        self.facts.written = [source for source, mount in self._mounts.items() if mount.is_written()]

    def _survey_clusters(self) -> None:
        items = list_items(self.lab)
        workloads = running_workloads(self.lab, items)
        self._workloads = [workload.target for workload in workloads]
        records = self._located.state().resources.values()
        self.facts = with_clusters(self.facts, workloads, setup_obstacles(self.lab, items, records))

    @property
    def needs_first_restart(self) -> bool:
        """Whether programs ran before the sweep, and so may not have read the files as they are now."""
        return bool(self.facts.running or self.facts.clusters) and self.survey.renewal is not Renewal.NONE

    def restart_with_data(self, on_event: OnEvent) -> None:
        self._halt(Renewal.RESTART)
        self.facts.with_files |= survey.with_files(self._located)  # a server may save only as it shuts down
        self._look_at_mounts()
        self.start(on_event)

    def unread_edits(self) -> list[tuple[str, str]]:
        """Return the services that the sweep does not restart, each with a file that is newer."""
        spared = self.survey.spared & self.facts.running
        return list(
            survey.unread_edits(self._located, [one for one in self.facts.services if one.name in spared])
        )

    def stale_setups(self) -> list[StaleSetup]:
        """Return the servers that have restarted since a job that the sweep does not repeat."""
        if not self.survey.held_jobs:
            return []
        return list(
            stale_setups(self.facts, observe_services(self._located, is_quick=True).live, self._began_at)
        )

    def ports(self) -> dict[str, set[int]]:
        return survey.listening(self._located, self.facts.services)

    def look_again(self) -> None:
        """Note the jobs that have completed and the mounts that were written. Call it before any fault."""
        lifetimes = self.lab.spec().lifetimes
        for name in self.services_in(Phase.COMPLETED):
            if lifetimes.get(name, Lifetime.SERVER) is not Lifetime.SERVER:
                self.facts.jobs.add(name)
        self._look_at_mounts()
        self._began_at = time.time()

    def services_in(self, *phases: Phase) -> set[str]:
        """Return the names of the services that are in one of these phases now."""
        observed = observe_services(self._located, is_quick=True).live
        return {name for name, live in observed.items() if live.phase in phases}

    def await_setup(self, timeout_s: float, note: Callable[[str], None]) -> list[str]:
        """Wait for each service that may be a set-up job to end or to listen. Return those that do neither.

        `up` waits only for declared jobs, and a fault before the end of another would meet a half-made lab.
        """
        possible_jobs = partial(survey.possible_jobs, self._located, self.lab.spec(), self.facts.jobs)
        running = possible_jobs()
        self.facts.possible_jobs = running
        if running and may_end_within(timeout_s, self._shortest_uptime_s(running)):
            note(
                f"waiting up to {timeout_s:g} s for what may be a set-up job: {', '.join(running)}. "
                "To skip this, give a service that keeps running `job: false` in forge.yaml"
            )
            self.facts.possible_jobs = _await_none(possible_jobs, timeout_s)
        self.look_again()
        return list(self.facts.possible_jobs)

    def _shortest_uptime_s(self, names: Collection[str]) -> float:
        observed = observe_services(self._located, is_quick=True).live
        now = time.time()
        starts = [live.started_at or now for name, live in observed.items() if name in names]
        return now - max(starts, default=now)

    def await_jobs(self, timeout_s: float) -> set[str]:
        """Wait for the jobs, which `up` leaves running if nothing needs them. Return the unfinished."""
        if not self.facts.jobs:
            return set()
        if not self.survey.held_jobs:
            self._began_at = time.time()
        return set(
            _await_none(lambda: self.facts.jobs & self.services_in(Phase.RUNNING, Phase.STARTING), timeout_s)
        )

    def renew(self) -> None:
        """End the services and pods that the survey allows, and start them again."""
        self._look_at_mounts()
        if self.survey.renewal is Renewal.NONE:
            return
        self.lab.note("the lab is restarted")
        if self._mounts or self.survey.renewal is Renewal.RESTART:
            self._halt(Renewal.RESTART)
            self._look_at_mounts()  # a server may save only as it shuts down
        if self.survey.renewal is Renewal.DISCARD:
            self._halt(Renewal.DISCARD)
        self.start(stay_up_s=math.inf if self.facts.jobs - self.survey.held_jobs else _STAY_UP_S)

    def _halt(self, how: Renewal) -> None:
        self.has_halted = True
        self.is_halted = True
        self._timeline.forget_runs()
        services = services_to_end(self.facts, how)
        self._runner.change(partial(renewal.halt, self._located, how, services, self._workloads))

    def start(self, on_event: OnEvent | None = None, stay_up_s: float = math.inf) -> None:
        """Start what a renewal has ended, with `up`."""
        runner = Runner(self._located, replace(self._runner.options, stay_up_s=stay_up_s))
        try:
            runner.apply(self._up, on_event)
        except Unhealthy as error:
            error.hint = "; ".join(filter(None, (_HALF_STARTED, error.hint)))
            raise
        if self._workloads:
            runner.change(partial(renewal.await_workloads, self._located, self._workloads))
        self.is_halted = False

    def name_next_fault(self, name: str) -> None:
        """Let the report call the faults from now on as the sweep's table does."""
        self._timeline.fault_names.append((time.time(), name))

    def keep_logs(self, name: str, target: str) -> None:
        """Keep a round's masked logs for the report, because the next renewal deletes them."""
        lab = self.lab
        files = workload_logs(self._located, target)
        with suppress(ForgeError):  # a report is needed most when the lab is broken
            lines = lab.logs(tail=_LOG_TAIL) if lab.spec().services else []
            by_service: dict[str, list[str]] = {}
            for line in lines:
                by_service.setdefault(line.service, []).append(line.text)
            parts = [f"==> {service} <==\n" + "\n".join(texts) for service, texts in by_service.items()]
            if parts:
                file = re.sub(r"[^\w.-]+", "_", name)
                files[f"rounds/{file}.log"] = lab.masker()("\n\n".join(parts)) + "\n"
        self._timeline.keep_logs(files)

    def save_report(self, folder: Path, title: str, opening: str) -> Path:
        """Like `Lab.save_report`. The page begins with the HTML of *opening*."""
        self._timeline.opening = opening
        return self.lab.save_report(folder, title=title)


def _await_none(find_services: Callable[[], Collection[str]], timeout_s: float) -> Collection[str]:
    """Poll until no service is found or the time is up, and return those that are left."""
    deadline = time.monotonic() + timeout_s
    while True:
        left = find_services()
        if not left or time.monotonic() >= deadline:
            return left
        time.sleep(_POLL_S)
