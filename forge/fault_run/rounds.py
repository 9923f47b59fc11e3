"""Manage the lab during a sweep: bring it up, reset it between rounds, and collect its report."""

import math
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.api import Lab
from forge.api.runner import OnEvent, Runner
from forge.api.timeline import Timeline
from forge.app import lab as labs
from forge.app import services, stop, up
from forge.app.adapters import Adapters
from forge.app.live_services import observe_services
from forge.app.run_options import RunListener, RunOptions
from forge.app.stores import is_store, store_of
from forge.app.systems import system_of
from forge.app.systems.base import System
from forge.fault_run import discard, logs
from forge.fault_run.callers import Part
from forge.fault_run.error_lines import ServiceLog
from forge.fault_run.health import Restart
from forge.fault_run.parts import part_of_service, part_of_workload
from forge.fault_run.reset import LabFacts, LabSurvey, ResetMethod, survey_of
from forge.fault_run.stale_lab import failed_services_error
from forge.fault_run.survey import admit, find_facts, images_with_mounted_edits
from forge.fault_run.workloads import (
    lasting_volumes,
    list_items,
    lone_pods,
    pod_restarts,
    running_workloads,
    setup_obstacles,
)
from forge.host.mount_writes import MountWatch
from forge.plan.data_safety.folders import writable_sources
from forge.plan.faults.records import FaultTarget
from forge.plan.interfaces.progress import Cancel
from forge.plan.readiness.lifetimes import completed_services
from forge.plan.reports.run import RunOutcome
from forge.plan.reports.status import LabStatus
from forge.plan.values import Key, Phase, Plan
from forge.spec.lifetime import Lifetime

_POLL_S = 0.3
_STAY_UP_S = 0.5
"""The seconds that a server without a readiness probe must stay up after a sweep has recreated it.

This is shorter than for `up`, because the sweep's own requests then show whether the server works.
"""


class Rounds:
    """Starts the lab of a sweep, and resets it between faults.

    Attributes:
        command: `sweep` or `drill`, for messages.
        facts: The observations that decide whether the lab may be reset.
        kept_images: The images that are not built again, because only mounted files have changed.
        is_halted: True while the sweep has ended services for a reset, and has not started them again yet.
        check_runs: For each Unix time at which `status` began to run the health checks, when they ended.
    """

    def __init__(
        self,
        located: labs.LocatedLab,
        options: RunOptions,
        *,
        may_restart: bool = False,
        command: str = "sweep",
    ) -> None:
        self.located = located
        self.command = command
        self._may_restart = may_restart
        self._runner = Runner(located, replace(options, repeats_one_offs=False, is_test=True))
        self._timeline = Timeline(self._runner)
        self._mounts: dict[str, MountWatch] = {}
        self.kept_images: frozenset[Key] = frozenset()
        self._workloads: list[FaultTarget] = []
        self._targets: dict[str, FaultTarget] = {}  # of the workloads that `parts` has listed
        self.lab = Lab(located, timeline=self._timeline)
        self.facts = LabFacts()
        self._running: set[str] = set()  # at the baseline
        self.is_halted = False
        self.check_runs: dict[float, float] = {}

    @property
    def system(self) -> System:
        return system_of(self.located)

    @property
    def survey(self) -> LabSurvey:
        return survey_of(self.facts, may_restart=self._may_restart)

    @property
    def has_made_lab(self) -> bool:
        """True if this run created every service, volume and cluster, so that none holds the user's data."""
        return not self.facts.older

    def status(self) -> LabStatus:
        """Return the lab's status. That runs its health checks, so the time is noted in `check_runs`."""
        began = time.time()
        self.check_runs[began] = math.inf
        try:
            return self.lab.status()
        finally:
            self.check_runs[began] = time.time()

    def presumed_jobs(self) -> Sequence[str]:
        """Return the services that count as jobs only because they had exited with 0 when first seen."""
        return ()

    def unstarted(self) -> list[str]:
        """Return the jobs and exited services that the sweep did not start, although `up` would have."""
        return sorted(self.facts.jobs | self.facts.exited)

    def begin(self, on_plan: Callable[[Plan], None], on_event: OnEvent) -> None:
        """Inspect the lab's existing state, and bring it up.

        Raises Unhealthy FG0940 if a service has failed.
        """
        self._runner.apply(partial(self._bring_up, on_plan), on_event)
        self._timeline.find_crashes(report=False)
        if self.lab.spec().clusters and not self.facts.older:
            items = list_items(self.lab)
            for workload in running_workloads(self.lab, items):
                self._workloads.append(workload.target)
                self.facts.obstacles += lasting_volumes(workload)
            self.facts.obstacles += setup_obstacles(self.lab, items, self.located.state().resources.values())

    def _bring_up(
        self, on_plan: Callable[[Plan], None], listener: RunListener, cancel: Cancel, options: RunOptions
    ) -> tuple[Plan, RunOutcome]:
        lab = self.located
        state = lab.store.read()
        # The frozen services of a suspended lab are observed as stopped. The lab is resumed first, so that
        # the sweep sees which services were really running.
        if state is not None and state.suspension is not None:
            name = state.owner.environment
            with lab.locked(
                name, f"praxis-forge fault {self.command}", listener.note, cancel.is_set, if_suspended=True
            ):
                up.resume_if_suspended(lab, listener.note, cancel, options)
        prepared = up.plan(lab, lambda _: None, options)
        self.facts = find_facts(prepared)
        if self.facts.failed:
            live = {key.name: one for key, one in prepared.observed.items() if key.kind == "service"}
            raise failed_services_error(
                self.facts.failed, prepared.jobs.code.edited_servers(live), self.command
            )
        self.kept_images = images_with_mounted_edits(prepared)
        if self.facts.exited or self.kept_images:
            self._leave_alone(self.facts.exited)
            options = replace(options, left_alone=self._runner.options.left_alone)
            prepared = up.plan(lab, lambda _: None, options)
        admit(prepared, self.facts, self.lab, self.command)
        for service in self.facts.services:
            for source in set(writable_sources(service)) - self._mounts.keys():
                self._mounts[source] = MountWatch(lab.root / source)
        use_case = stop.start if self.lab.is_up else up.up
        options = replace(options, repeats_one_offs=not self.facts.data)
        return use_case(lab, replace(listener, plan=on_plan), cancel, options)

    def _leave_alone(self, names: Collection[str]) -> None:
        """Keep restores and restarts from starting these services as dependencies."""
        keys = frozenset(Key("service", name) for name in names)
        self._runner.options = replace(self._runner.options, left_alone=keys | self.kept_images)

    def stateless_services(self) -> set[str]:
        """Return the services that are neither jobs nor known stores, and keep no data in a tmpfs."""
        facts = self.facts
        found = set()
        for service in facts.services:
            if not is_store(service) and not store_of("", facts.commands[service.name]):
                found.add(service.name)
        return found - facts.jobs - facts.tmpfs.keys()

    def has_nodes(self, cluster: str) -> bool:
        """Return True if Forge can run commands on the nodes of this `existing` cluster."""
        state = self.located.state()
        with closing(Adapters(self.located, state.runtime, state.owner)) as adapters:
            return not adapters.clusters.why_no_nodes(cluster)

    def ports(self) -> dict[str, set[int] | None]:
        """Map each running service to its listening TCP ports, or to None if they cannot be read."""
        found = observe_services(self.located, is_quick=True)
        declared = {service.name for service in self.facts.services}
        running = [live for name, live in found.live.items() if live.is_active and name in declared]
        return {live.key.name: found.host.listening_ports(live) for live in running}

    def not_listening(self, names: Collection[str]) -> list[str]:
        """Return the services among *names* that are running without a restart, but have no TCP port open."""
        found = observe_services(self.located, is_quick=True)
        named = [live for name, live in found.live.items() if name in names]
        running = [live for live in named if live.phase is Phase.RUNNING and not live.restarts]
        return [live.key.name for live in running if found.host.listening_ports(live) == set()]

    def look_again(self) -> None:
        """Record which services run, which jobs have completed and which mounts were written.

        Call this before the first fault. From then on, restores and restarts leave the completed jobs alone.
        """
        self._running = self.services_in(Phase.RUNNING) - self.facts.jobs
        self.facts.jobs = self.services_in(Phase.COMPLETED)
        self._leave_alone(self.facts.jobs | self.facts.exited)
        self._look_at_mounts()

    def note_late_jobs(self) -> None:
        """Mark services that finished after the baseline as jobs, so that the sweep does not run them again.

        That applies only to a service that never listened on a port, and whose `job` setting is unknown.
        """
        found = observe_services(self.located, is_quick=True)
        observed = {live.key: live for live in found.live.values()}
        lifetimes = self.lab.spec().lifetimes
        for name in completed_services(observed, found.state.resources) & self._running:
            if lifetimes.get(name) is Lifetime.UNKNOWN:
                self.facts.jobs.add(name)
        self._leave_alone(self.facts.jobs | self.facts.exited)

    @property
    def servers(self) -> list[str]:
        """The services that the sweep may restart: those that ran at the baseline, apart from jobs.

        Services that keep data in a tmpfs are left out too, because a restart would delete it.
        """
        return sorted(self._running - self.facts.jobs - self.facts.tmpfs.keys())

    def _look_at_mounts(self) -> None:
        self.facts.written = sorted(source for source, mount in self._mounts.items() if mount.is_written())

    def services_in(self, *phases: Phase) -> set[str]:
        """Return the names of the services that are in one of these phases now."""
        observed = observe_services(self.located, is_quick=True).live
        return {name for name, live in observed.items() if live.phase in phases}

    def await_first_jobs(self, timeout_s: float) -> None:
        """Wait up to *timeout_s* for the lab's jobs, such as migrations, to end before the baseline."""
        self.await_jobs(timeout_s)

    def await_jobs(self, timeout_s: float) -> set[str]:
        """Wait up to *timeout_s* for the lab's jobs to finish, and return the names of those still running.

        `up` does not wait for a job on which no other service depends.
        """
        deadline = time.monotonic() + timeout_s
        unfinished = set(self.facts.jobs)
        while unfinished:
            unfinished &= self.services_in(Phase.RUNNING, Phase.STARTING)
            if not unfinished or time.monotonic() >= deadline:
                break
            time.sleep(_POLL_S)
        return unfinished

    def reset(self) -> None:
        """Recreate or restart the lab's services between rounds, if the sweep may reset this lab."""
        self._look_at_mounts()
        if self.survey.reset_method is ResetMethod.RESTART:
            self.note_late_jobs()
            if self.servers:
                self.restart(self.servers)
        elif self.survey.reset_method is ResetMethod.DISCARD:
            self._note_halt()
            self._leave_alone(())
            self._runner.change(partial(discard.discard, self.located, self.facts.services, self._workloads))
            self.start(math.inf if self.facts.jobs else _STAY_UP_S)

    def restart(self, names: Sequence[str]) -> None:
        self._note_halt()
        self._runner.apply(partial(services.restart, self.located, names))
        self.is_halted = False

    def is_disposable(self) -> bool:
        """Whether a sweep would discard this lab between rounds, so that a restart can lose nothing."""
        self._look_at_mounts()
        return self.survey.reset_method is ResetMethod.DISCARD

    def replica_names(self) -> dict[str, str]:
        """Return the name of the Compose service for each of its replicas."""
        names: dict[str, str] = {}
        for project in self.located.load().compose_projects:
            for service, replicas in project.replicas.items():
                names.update(dict.fromkeys(replicas, service))
        return names

    def parts(self) -> list[Part]:
        """Describe the services and workloads that ran at the baseline. Jobs are not among them."""
        replica_of = self.replica_names()
        facts = self.facts
        found = []
        for service in facts.services:
            name = service.name
            if name in self._running:
                # A restart of a container also restarts the sidecars that use its network.
                sharers = [name, *(one for one, owner in facts.network_owners.items() if owner == name)]
                tmpfs = next((facts.tmpfs[one] for one in sharers if one in facts.tmpfs), "")
                part = part_of_service(service, replica_of.get(name, name), facts.commands[name], tmpfs)
                found.append(replace(part, network_owner=facts.network_owners.get(name, "")))
        items = list_items(self.lab) if self.lab.spec().clusters else ()
        # A fault cannot be aimed at a DaemonSet, so its pods stand for it.
        workloads = [one for one in running_workloads(self.lab, items) if one.target.kind != "DaemonSet"]
        for cluster in (item for item in items if item.kind == "cluster"):
            is_shared = not (cluster.on_lab_network or self.system.traits.kills_on_nodes)
            own = [one for one in workloads if one.target.cluster == cluster.name]
            for workload in (*own, *lone_pods(self.lab, cluster, items, is_shared=is_shared)):
                self._targets[str(workload.target)] = workload.target
                found.append(part_of_workload(workload, may_replace_pods=not is_shared))
        return found

    def restart_parts(self, names: Sequence[str]) -> Collection[str]:
        """Restart services, and replace the pods of workloads. Return the services that changed address."""
        workloads = [self._targets[name] for name in names if name in self._targets]
        if workloads:
            self.lab.note(f"the {self.command} replaces pods")
            self._runner.change(partial(discard.replace_pods, self.located, workloads))
        own_services = [name for name in names if name not in self._targets]
        return self._restart_services(own_services) if own_services else ()

    def _restart_services(self, names: Sequence[str]) -> Collection[str]:
        try:
            self.restart(names)
        finally:
            self.is_halted = False
            self._timeline.find_crashes(report=False)
        return ()

    def restart_command(self, names: Sequence[str]) -> str:
        """Return the commands with which the user restarts these services or workloads, in backticks."""
        own_services = [name for name in names if name not in self._targets]
        commands = [self.system.restart_command(own_services)] if own_services else []
        for target in (self._targets[name] for name in names if name in self._targets):
            rollout = f"-n {target.namespace} rollout restart {target.kind.lower()}/{target.name}"
            commands.append(f"`praxis-forge cluster kubectl {target.cluster} -- {rollout}`")
        return " and ".join(commands)

    def has_lost_a_server(self) -> bool:
        """Whether a service that ran at the baseline has exited. This is much quicker than a status."""
        return bool(self._running) and not self._running <= self.services_in(Phase.RUNNING, Phase.STARTING)

    def policy_restarts(self) -> list[Restart]:
        """Return the last start of each service or pod's container that has crashed, or is still starting."""
        found = []
        for row in self.status().rows:
            live = row.live
            is_due = live is not None and live.phase is Phase.STARTING
            if (
                row.key.kind == "service"
                and live is not None
                and (live.restarts or is_due or live.start_limit_s)
            ):
                found.append(Restart(live.started_at or 0.0, is_due, live.start_limit_s))
            for workload in row.workloads:
                if workload.restarts:
                    found += pod_restarts(self.lab, workload)
        return found

    def _note_halt(self) -> None:
        self.lab.note(f"the {self.command} restarts services")
        self.is_halted = True
        self._timeline.forget_runs()

    def start(self, stay_up_s: float = math.inf) -> None:
        """Run `up` to recreate the services that a reset has deleted, and wait for the new pods."""
        runner = Runner(self.located, replace(self._runner.options, stay_up_s=stay_up_s))
        runner.apply(partial(stop.start, self.located))
        if self._workloads:
            runner.change(partial(discard.await_workloads, self.located, self._workloads))
        self.is_halted = False

    def repair_command(self) -> str:
        """Return the commands that restart a broken lab, in backticks, for use after "To fix it, run"."""
        if self.is_halted:
            return "`praxis-forge up`"
        ended = sorted(self._running - self.facts.jobs - self.services_in(Phase.RUNNING))
        if not ended and (self.lab.spec().clusters or not self.servers):
            return "`praxis-forge stop`, and then `praxis-forge start`"
        return self.system.restart_command(ended or self.servers)

    def logs_since(
        self, since: float, restored_at: float, names: Collection[str] = ()
    ) -> dict[str, ServiceLog]:
        return logs.since_fault(self.located, since, restored_at, names)

    def name_next_fault(self, name: str) -> None:
        """Set the name under which the report's timeline shows the next fault, to match the table's row."""
        self._timeline.fault_names.append((time.time(), name))

    def keep_logs(self, name: str, target: str) -> None:
        """Keep a round's masked logs for the report, because the next reset deletes them."""
        self._timeline.keep_logs(logs.report_files(self.lab, self.located, name, target))

    def save_report(self, folder: Path, title: str, opening: str) -> Path:
        """Save the sweep's HTML report in *folder*, starting with the HTML *opening*; return its path."""
        self._timeline.opening = opening
        return self.lab.save_report(folder, title=title)
