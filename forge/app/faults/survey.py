"""Find a lab's data and jobs for a sweep. forge/plan/renewal.py decides what follows from them."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from functools import partial

from forge.app.lab import Lab
from forge.app.live_services import observe_services
from forge.app.run_options import RunOptions
from forge.app.up import plan
from forge.app.user_folders import folder_in_use
from forge.errors import UsageError
from forge.host.data_folders import holds_data
from forge.host.mount_writes import MountWatch, changed_files
from forge.host.written_files import is_scratch
from forge.plan.deletion_policy import DeletionPolicy
from forge.plan.first_runs import RiskyStart, risky_starts
from forge.plan.folders import writable_sources
from forge.plan.lifetimes import has_run_as_job, may_be_failed_job
from forge.plan.renewal import LabFacts, edited_programs, written_volumes
from forge.plan.service_graph import ServiceGraph
from forge.plan.step_traits import runs_a_command
from forge.plan.values import Key
from forge.spec.lifetime import Lifetime
from forge.spec.model import EnvironmentSpec
from forge.spec.services import Service
from forge.state import past_runs


def data_in_memory(service: Service) -> str:
    """Return the path of a tmpfs that is more than scratch space, if the service has one."""
    paths = [mount.partition(":")[0] for mount in service.tmpfs or ()]
    return next((path for path in paths if not is_scratch(path)), "")


def find_facts(lab: Lab, request: RunOptions) -> LabFacts:
    """Look at a lab before the sweep changes it. Raises what would keep it from starting again."""
    prepared = plan(lab, lambda _: None, request)
    DeletionPolicy("fault sweep").admit(prepared.plan)
    refusal = folder_in_use(prepared, lambda _: None, restarts_all=True)
    if refusal is not None:
        raise refusal
    services = prepared.desired_state.spec.spec.services
    observed = prepared.observed
    records = prepared.state.resources if prepared.state else {}
    facts = LabFacts(services)
    facts.volumes = [key.name for key in written_volumes(services, observed)]
    facts.clusters = [key.name for key in observed if key.traits.is_cluster]
    facts.edited = edited_programs(prepared.plan, observed)
    facts.tmpfs = {one.name: data_in_memory(one) for one in services if data_in_memory(one)}
    for key, found in observed.items():  # an edit may have taken a tmpfs or its service out of the file
        for path in found.tmpfs:
            if not is_scratch(path):
                facts.tmpfs[key.name] = path
    new: dict[str, Lifetime] = {}
    for key, desired in prepared.desired_state.resources.items():
        if runs_a_command(desired):
            facts.commands.append(str(key))
        if key.kind != "service":
            continue
        live = observed.get(key)
        is_new = live is None and key not in records
        if has_run_as_job(desired.lifetime, live, records.get(key)):
            facts.jobs.add(key.name)
        elif desired.start and (is_new or may_be_failed_job(live, records.get(key))):
            new[key.name] = desired.lifetime
        if live is not None and live.is_active:
            facts.running.add(key.name)
        if live is not None and prepared.host.written_files(live, with_temporary=True):
            facts.with_files.add(key.name)
    older_data = partial(_older_data, lab, facts, observed)
    failed = [name for name in new if Key("service", name) in observed]
    risky = list(risky_starts(ServiceGraph(services), new, past_runs.recall(lab.root), older_data, failed))
    if risky:
        raise _refusal(risky)
    return facts


def _older_data(lab: Lab, facts: LabFacts, existing: Collection[Key], service: Service) -> str:
    volumes = written_volumes([service], existing)
    if volumes:
        return f"volume {volumes[0].name}"
    for mount in service.volumes:
        if mount.source and not mount.read_only and holds_data(lab.root / mount.source, mount.target):
            return f"the mounted path {mount.source}"
    if not service.image and holds_data(lab.root, ""):
        return "a database in the lab's folder"
    if service.name in facts.running | facts.with_files:
        return "what the lab's services already hold"
    return ""


def _refusal(risky: Sequence[RiskyStart]) -> UsageError:
    hint = "if that is safe, run `praxis-forge up`, and then sweep again"
    if all(one.data.startswith("volume ") for one in risky):
        hint += ". To sweep a second lab with new volumes, add `--name swept`"
    if any(one.data.startswith("the mounted path ") for one in risky):
        hint += ". Mount a folder of settings with `:ro`"
    hint += ". Give a service that keeps running `job: false` in forge.yaml"
    reasons = []
    for one in risky:
        verb = "is" if one.is_known_job else "may be"
        reasons.append(f"{one.service} {verb} a job, and may reach {one.data}")
    message = "the sweep does not start a job on data that it did not make"
    return UsageError("FG0874", message, why="; ".join(reasons), hint=hint, changed=False)


def watch_mounts(lab: Lab, services: Sequence[Service]) -> dict[str, MountWatch]:
    """Watch each path that a service can write, from the lab's start on."""
    state = lab.store.read()
    times = []
    if state is not None and state.resources:
        times += [record.at for record in state.resources.values()]
        times += [live.started_at or math.inf for live in observe_services(lab, is_quick=True).live.values()]
    sources: set[str] = set()
    for service in services:
        sources.update(writable_sources(service))
    return {source: MountWatch(lab.root / source, min(times, default=math.inf)) for source in sorted(sources)}


def with_files(lab: Lab) -> set[str]:
    """Name the services that have written files outside their mounts."""
    found = observe_services(lab, is_quick=True)
    return {name for name, live in found.live.items() if found.host.written_files(live, with_temporary=True)}


def listening(lab: Lab, services: Sequence[Service]) -> dict[str, set[int]]:
    """Return the ports of each running service."""
    found = observe_services(lab, is_quick=True)
    ports = {}
    for service in services:
        live = found.live.get(service.name)
        if live is not None and live.is_active:
            ports[service.name] = found.host.listening_ports(live) or set()
    return ports


def possible_jobs(lab: Lab, spec: EnvironmentSpec, completed_before: Collection[str]) -> list[str]:
    """Name the running services that are not declared servers, and have completed before or do not listen."""
    lifetimes = spec.lifetimes
    undeclared = [one for one in spec.services if lifetimes[one.name] is not Lifetime.SERVER]
    return [
        name for name, ports in listening(lab, undeclared).items() if name in completed_before or not ports
    ]


def unread_edits(lab: Lab, services: Sequence[Service]) -> Iterator[tuple[str, str]]:
    """Yield each running service with a mounted file that is newer than its start, and that file's name.

    A folder that it can write is left out, because the change may be its own.
    """
    observed = observe_services(lab, is_quick=True).live
    for service in services:
        live = observed.get(service.name)
        if live is None or not live.is_active or not live.started_at:
            continue
        for mount in service.volumes:
            if mount.source and (mount.read_only or (lab.root / mount.source).is_file()):
                for file in changed_files(lab.root / mount.source, live.started_at)[:1]:
                    yield service.name, file.name
