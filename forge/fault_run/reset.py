"""Decide whether a sweep may reset a lab between rounds. No I/O.

A server remembers a failover, so each fault is best tried on a fresh lab. But any start may run an
entrypoint that wipes a database. So a sweep recreates only a lab that it created entirely. On any other lab,
unless `--restart` allows restarts, it does only what the user could type: bring the lab up, and then inject
and restore each fault.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from forge.app.stores import saves_nothing
from forge.fault_run.stale_lab import Failure
from forge.plan.data_safety.folders import LAB_FOLDER
from forge.plan.services.volumes import is_named_volume
from forge.plan.values import Key, Observed, Plan, Verb
from forge.spec.services import Service
from praxis_frozen import Frozen


class ResetMethod(StrEnum):
    """What happens to the lab between two rounds of a sweep."""

    DISCARD = "discard"  # its data is deleted, and everything runs again
    RESTART = "restart"  # the running services restart, as `--restart` asks
    NONE = "none"


@dataclass(slots=True)
class LabFacts:
    """The observations about a lab that decide whether a sweep may reset it. The sets hold service names.

    Attributes:
        older: The services, writable volumes and clusters that existed before the sweep.
        running: The services that were running before the sweep.
        exited: The services that had exited in a running lab. The sweep does not start them.
        failed: The exited services that count as failed, each with how it ended. Any
            entry stops the sweep.
        jobs: The services that are declared as jobs, or were seen to complete.
        data: A description of existing data that a job might overwrite, or an empty string.
        written: The mounted paths that have changed during the sweep.
        tmpfs: The path of each service's tmpfs, apart from scratch space.
        obstacles: The reasons why replacing all containers and pods would not give a fresh lab.
        network_owners: For each sidecar of an attachment, the service whose network it uses.
        mentioned_names: For each service of an attachment, the host names in its command and environment.
        commands: Each service's entrypoint and arguments. They may hold secrets.
    """

    services: Sequence[Service] = ()
    older: Sequence[Key] = ()
    running: set[str] = field(default_factory=set)
    exited: set[str] = field(default_factory=set)
    failed: dict[str, Failure] = field(default_factory=dict)
    jobs: set[str] = field(default_factory=set)
    data: str = ""
    written: Sequence[str] = ()
    tmpfs: dict[str, str] = field(default_factory=dict)
    obstacles: list[str] = field(default_factory=list)
    network_owners: dict[str, str] = field(default_factory=dict)
    mentioned_names: dict[str, set[str]] = field(default_factory=dict)
    commands: dict[str, tuple[str, ...]] = field(default_factory=dict, repr=False)


class LabSurvey(Frozen):
    """The decision on how a sweep treats a lab between rounds.

    Attributes:
        reason: Why the sweep may not delete and recreate the lab's services.
        carried_data: Descriptions of the data that survives a round, and may still reflect a failover.
        repairs: Nothing is reset, but what a fault has left broken is restarted.
    """

    reset_method: ResetMethod = ResetMethod.DISCARD
    reason: str = ""
    carried_data: tuple[str, ...] = ()
    repairs: bool = False


def survey_of(facts: LabFacts, *, may_restart: bool) -> LabSurvey:
    """Decide whether a sweep recreates, restarts or leaves alone the lab's services between rounds.

    It recreates them only if it made the whole lab and nothing else keeps data. Otherwise it restarts them if
    *may_restart* (`--restart`) allows that.
    """
    paths = ["the lab's folder" if one == LAB_FOLDER else f"the mounted path {one}" for one in facts.written]
    reasons = [f"it did not make {key}" for key in facts.older]
    reasons += [f"{path} was written" for path in paths]
    reasons += facts.obstacles
    if not reasons:
        return LabSurvey()
    if not may_restart or not facts.services:
        return LabSurvey(ResetMethod.NONE, reasons[0], ("the whole lab, which is not restarted",))
    stores = [f"{key.kind} {key.name}" for key in facts.older if key.kind != "service"]
    stores += [f"the tmpfs of service {name}" for name in facts.tmpfs]
    return LabSurvey(ResetMethod.RESTART, reasons[0], (*stores, *paths, *facts.obstacles))


def repeated_jobs(plan: Plan, jobs: Collection[str]) -> list[str]:
    """Return the *jobs* that a plan would run, because they have changed, failed or been removed."""
    verbs = {action.change.key: action.change.verb for action in plan.actions}
    found = []
    for name in sorted(jobs):
        key = Key("service", name)
        is_repeated = verbs.get(key) in (Verb.CREATE, Verb.START, Verb.REPLACE)
        if verbs.get(key) is Verb.UPDATE:
            is_repeated = any(
                need.key.kind == "image" and need.key in verbs for need in plan.desired[key].needs
            )
        if is_repeated:
            found.append(name)
    return found


def emptied_stores(
    plan: Plan, observed: Mapping[Key, Observed], services: Iterable[Service]
) -> dict[Key, str]:
    """Return the running stores that a plan would replace although they save nothing, each with a message."""
    edited = edited_programs(plan, observed)
    found = {}
    for service in services:
        key = Key("service", service.name)
        if key in edited and saves_nothing(
            service.image or "", (*(service.entrypoint or ()), *service.arguments)
        ):
            found[key] = f"{key}: its edit would empty it, because it saves nothing to disk"
    return found


def edited_programs(plan: Plan, observed: Mapping[Key, Observed]) -> list[Key]:
    """Return the services and steps whose running containers or pods a plan may replace or remove.

    Some resources are planned as an UPDATE on every `up`, even without an edit. Those count only if the plan
    also builds or pulls an image.
    """
    rebuilds = any(action.change.key.kind == "image" for action in plan.actions)
    found = []
    for action in plan.actions:
        key = action.change.key
        host = observed.get(Key("cluster", key.cluster) if key.cluster else key)
        if key.kind not in ("service", "step") or host is None or not host.is_active:
            continue
        if action.change.verb is Verb.UPDATE:
            desired = plan.desired[key]
            is_routine = desired.always_runs or not desired.fingerprint  # a value is computed in each run
            if rebuilds or not is_routine:
                found.append(key)
        elif action.change.verb in (Verb.REPLACE, Verb.REMOVE):
            found.append(key)
    return found


def written_volumes(services: Sequence[Service], existing: Collection[Key]) -> list[Key]:
    """Return the existing volumes that these services mount for writing, or that their images declare."""
    mounted: set[str | None] = set()
    for service in services:
        mounted.update(mount.name for mount in service.volumes if not mount.read_only)
    service_names = {service.name for service in services}
    found = []
    for key in sorted(existing):
        if is_named_volume(key):
            is_written = key.name in mounted
        else:
            is_written = key.traits.is_storage and key.name.partition("/")[0] in service_names
        if is_written:
            found.append(key)
    return found
