"""Inspect a lab before a sweep changes it. reset.py then decides whether the lab may be reset."""

from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from forge.api import Lab
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.stores import first_with_data
from forge.app.user_folders import folder_in_use
from forge.errors import UsageError
from forge.fault_run.reset import LabFacts, edited_programs, emptied_stores, repeated_jobs, written_volumes
from forge.fault_run.stale_lab import Failure, failure_of
from forge.fault_run.workloads import losses_by_step
from forge.host.data_folders import holds_data
from forge.plan.data_safety.deletion_policy import DeletionPolicy
from forge.plan.images.build_inputs import edited_images_in_use
from forge.plan.readiness.lifetimes import completed_services
from forge.plan.resources import ImageResource
from forge.plan.step_traits import runs_a_command
from forge.plan.values import Key, Phase, RecordPhase
from forge.spec.lifetime import Lifetime
from forge.spec.services import NamedVolume, Service
from forge.state import past_runs


def data_in_memory(service: Service, volumes: Sequence[NamedVolume], command: Sequence[str]) -> str:
    """Return the path of a tmpfs whose data the service would lose when it stops, or ""."""
    paths = [mount.partition(":")[0] for mount in service.tmpfs or ()]
    in_memory = {volume.name for volume in volumes if volume.tmpfs}
    paths += [mount.target for mount in service.volumes if mount.name in in_memory]
    return first_with_data(paths, service.image or "", command)


def find_facts(prepared: PreparedPlan) -> LabFacts:
    """Collect what decides whether a sweep may reset a lab: its existing data, services and jobs."""
    spec = prepared.desired_state.spec.spec
    observed = prepared.observed
    programs = {key: live for key, live in observed.items() if key.kind == "service" or key.traits.is_cluster}
    facts = LabFacts(spec.services, [*written_volumes(spec.services, observed), *sorted(programs)])
    for service in spec.services:
        facts.commands[service.name] = (*(service.entrypoint or ()), *service.arguments)
        if path := data_in_memory(service, spec.volumes, facts.commands[service.name]):
            facts.tmpfs[service.name] = path
    images = {service.name: service.image or "" for service in spec.services}
    for key, live in programs.items():
        if live.is_active and key.kind == "service":
            facts.running.add(key.name)
        # The running container may still have a tmpfs that an edit has since removed from forge.yaml.
        if path := first_with_data(live.tmpfs, images.get(key.name, ""), facts.commands.get(key.name, ())):
            facts.tmpfs[key.name] = path
    if any(live.is_active for live in programs.values()):
        facts.exited = {one.name for one in spec.services if _has_exited(Key("service", one.name), prepared)}
    for key, desired in prepared.desired_state.resources.items():
        if runs_a_command(desired):
            facts.obstacles.append(f"the command of {key} would not run again")

    records = prepared.state.resources if prepared.state else {}
    facts.failed = dict(_failures(facts.exited, prepared))
    completed = past_runs.recall(prepared.lab.root) | completed_services(observed, records)
    for name, lifetime in spec.lifetimes.items():
        if lifetime is Lifetime.JOB or (lifetime is not Lifetime.SERVER and name in completed):
            facts.jobs.add(name)
    if facts.jobs:
        facts.data = next(_older_data(prepared, facts), "")
    return facts


def images_with_mounted_edits(prepared: PreparedPlan) -> frozenset[Key]:
    """Return the images that a sweep does not rebuild, because each changed build file is also mounted.

    It is enough that one of the image's running services mounts the file. Such a file may be a log that the
    service itself wrote, and a rebuild would needlessly replace the service.
    """
    root = prepared.lab.root
    services = {service.name: service for service in prepared.desired_state.spec.spec.services}
    found = set()
    for key, users in edited_images_in_use(prepared.plan, prepared.observed).items():
        image = prepared.plan.desired[key].resource
        if not isinstance(image, ImageResource) or image.build is None:
            continue
        mounted: set[Path] = set()
        for name in services.keys() & users:
            mounted.update(
                (root / mount.source).resolve() for mount in services[name].volumes if mount.source
            )
        context = (root / image.build.context).resolve()
        changed = [context / name for name in prepared.observed[key].changed_inputs]
        if all(mounted.intersection((file, *file.parents)) for file in changed):
            found.add(key)
    return frozenset(found)


def _has_exited(key: Key, prepared: PreparedPlan) -> bool:
    """Return True if a service of the lab has ended or was stopped, or its container was removed.

    A service that the lab-wide `stop` or a fault has halted does not count, because `up` starts it again.
    """
    state = prepared.state
    if state is None or key not in state.resources:
        return False
    if state.resources[key].resume or any(fault.key == key for fault in state.faults):
        return False
    live = prepared.observed.get(key)
    if live is None:
        return state.resources[key].phase is RecordPhase.CREATED
    return not live.is_active and live.phase is not Phase.BROKEN


def _failures(exited: Collection[str], prepared: PreparedPlan) -> Iterator[tuple[str, Failure]]:
    """Yield the name and the cause of each exited service whose absence prevents the sweep."""
    lifetimes = prepared.desired_state.spec.spec.lifetimes
    for key, record in prepared.state.resources.items() if prepared.state else ():
        if key.kind == "service" and key.name in exited:
            failure = failure_of(lifetimes[key.name], record, prepared.observed.get(key))
            if failure:
                yield key.name, failure


def _older_data(prepared: PreparedPlan, facts: LabFacts) -> Iterator[str]:
    root = prepared.lab.root
    yield from (f"volume {key.name}" for key in facts.older if key.traits.is_storage)
    for service in facts.services:
        for mount in service.volumes:
            if mount.source and not mount.read_only and holds_data(root / mount.source, mount.target):
                yield f"the mounted path {mount.source}"
        if not service.image and holds_data(root, ""):
            yield "a database in the lab's folder"
        live = prepared.observed.get(Key("service", service.name))
        if live is not None and (live.is_active or prepared.host.written_files(live, with_temporary=True)):
            yield "what the lab's services already hold"


def admit(prepared: PreparedPlan, facts: LabFacts, lab: Lab, command: str = "sweep") -> None:
    """Check that a sweep may apply this plan to bring the lab up, and raise UsageError if not.

    The code is FG0874 if the plan may destroy data. It is FG0843 if a service would write to a folder that
    holds the data of another running lab or Compose project.
    """
    DeletionPolicy(f"fault {command}").admit(prepared.plan)
    rejection = folder_in_use(prepared, lambda _: None, restarts_all=True)
    if rejection is not None:
        raise rejection
    risks = []
    if facts.data:
        risks += [
            f"{job} is a job, and may reach {facts.data}" for job in repeated_jobs(prepared.plan, facts.jobs)
        ]
    emptied = emptied_stores(prepared.plan, prepared.observed, facts.services)
    for key in edited_programs(prepared.plan, prepared.observed):
        if key.kind == "service" and key.name in facts.tmpfs:
            risks.append(f"{key}: its edit would delete the tmpfs at {facts.tmpfs[key.name]}")
        elif key in emptied:
            risks.append(emptied[key])
        elif prepared.state and key in prepared.state.resources:
            risks += losses_by_step(lab, prepared.state.resources[key])
    if risks:
        what = f"the {command} does not run a job or apply an edit that may change older data"
        hint = f"if that is safe, run `praxis-forge up`, and then {command} again"
        raise UsageError("FG0874", what, why="\n".join(risks), hint=hint, changed=False)
