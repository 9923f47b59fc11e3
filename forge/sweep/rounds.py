"""The lab of a sweep: bring it up, renew it between rounds, and collect its report."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.api import Lab
from forge.api.runner import OnEvent, Runner
from forge.api.timeline import Timeline
from forge.app import lab as labs
from forge.app import stop
from forge.app.faults import renewal
from forge.app.live_services import observe_services
from forge.app.logs.bundle import workload_logs
from forge.app.run_options import RunOptions
from forge.errors import ForgeError, Unhealthy
from forge.plan.faults import FaultTarget
from forge.plan.renewal import LabSurvey, Renewal
from forge.plan.values import Phase
from forge.spec.services import Service
from forge.sweep.workloads import list_items, restart_obstacles, running_workloads

_HALF_STARTED = (
    "the sweep has stopped the lab and could not start all of it again. It repeats each job, so a job must "
    "also succeed when its work is already done. Correct the service, and run `praxis-forge up`"
)
_LOG_TAIL = 1000
_POLL_S = 0.3
_STAY_UP_S = 0.5
"""The minimum uptime after a renewal. The sweep's requests then show that a server without a probe works."""


class Rounds:
    """Starts all of a lab anew, or none of it, as forge/plan/renewal.py decides.

    Attributes:
        survey: What `begin` found, which decides the renewal.
        jobs: The services that have been seen to complete without a fault.
        has_halted: The sweep has ended the lab's programs at least once.
        is_halted: It has not started them again yet.
    """

    def __init__(self, located: labs.Lab, options: RunOptions) -> None:
        self._located = located
        self._runner = Runner(located, options)
        self._timeline = Timeline(self._runner)
        self._services: Sequence[Service] = ()
        self._workloads: list[FaultTarget] = []
        self.lab = Lab(located, options, timeline=self._timeline)
        self.survey = LabSurvey()
        self.jobs: set[str] = set()
        self.has_halted = False
        self.is_halted = False

    def begin(self, on_event: OnEvent, note: Callable[[str], None]) -> None:
        """Bring the lab up. One that existed is restarted if that is safe, so that it reads edited files."""
        state = self._located.store.read()
        spec = self.lab.spec()
        self._services = spec.services
        if state is not None and (state.suspension or state.is_stopped or state.faults):
            self.lab.up(keep_data=True, on_event=on_event)
        self.survey = self._survey()
        if spec.clusters:
            self.lab.up(keep_data=True, on_event=on_event)
            self._survey_clusters()
        if state is not None and state.runtime and self.survey.renewal is not Renewal.NONE:
            note("restarting the lab with its data, so that it reads the files as they are now")
            self.jobs = self.services_in(Phase.COMPLETED)
            self._halt(Renewal.RESTART)
            self.survey = self._survey()  # a server may save its data only as it shuts down
            self.start(on_event)
        elif not spec.clusters:
            self.lab.up(keep_data=True, on_event=on_event)

    def _survey(self) -> LabSurvey:
        with self._runner.reading() as options:
            return renewal.survey(self._located, options)

    def _survey_clusters(self) -> None:
        items = list_items(self.lab)
        workloads = running_workloads(self.lab, items)
        self._workloads = [workload.target for workload in workloads]
        obstacles = restart_obstacles(self.lab, items, workloads, self._located.state().resources.values())
        self.survey = replace(self.survey, obstacles=(*self.survey.obstacles, *obstacles))

    def services_in(self, *phases: Phase) -> set[str]:
        """Return the names of the services that are in one of these phases now."""
        observed = observe_services(self._located, is_quick=True).live
        return {name for name, live in observed.items() if live.phase in phases}

    def await_setup(self, timeout_s: float, note: Callable[[str], None]) -> list[str]:
        """Wait for each service that may be a set-up job to end or to listen. Return those that do neither.

        `up` waits only for declared jobs, and a fault before the end of another would meet a half-made lab.
        """
        possible_jobs = partial(renewal.possible_jobs, self._located, self.lab.spec(), self.jobs)
        running = possible_jobs()
        if not running:
            return []
        note(
            f"waiting up to {timeout_s:g} s for what may be a set-up job: {', '.join(running)}. "
            "To skip this, give a service that keeps running `job: false` in forge.yaml"
        )
        return list(_await_none(possible_jobs, timeout_s))

    def await_jobs(self, timeout_s: float) -> set[str]:
        """Wait for the `jobs`, which `up` leaves running if nothing needs them. Return the unfinished."""
        if not self.jobs:
            return set()
        return set(
            _await_none(lambda: self.jobs & self.services_in(Phase.RUNNING, Phase.STARTING), timeout_s)
        )

    def renew(self) -> None:
        """End all services and pods and start them again. Call it only if the survey allows a renewal."""
        self.lab.note("the lab is restarted")
        self._halt(self.survey.renewal)
        self.start(stay_up_s=math.inf if self.jobs else _STAY_UP_S)

    def _halt(self, how: Renewal) -> None:
        self.has_halted = True
        self.is_halted = True
        self._timeline.forget_runs()
        self._runner.change(partial(renewal.halt, self._located, how, self._services, self._workloads))

    def start(self, on_event: OnEvent | None = None, stay_up_s: float = math.inf) -> None:
        """Start what a renewal has ended, with `up`."""
        runner = Runner(self._located, replace(self._runner.options, stay_up_s=stay_up_s))
        try:
            runner.apply(partial(stop.start, self._located), on_event)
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
