"""Choose what a sweep does to a lab between its rounds. No I/O.

A server remembers a failover, so each fault should meet a newly started lab. If the sweep made all of the
lab's data, it discards that and runs everything again. Otherwise all data stays, since a marker in a folder
may say that a volume is filled, and no job runs again, since a seed may drop a table. What a job has set up
may be only in a server's memory, so those servers keep running, and the others are restarted.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from forge.plan.data import is_named_volume
from forge.plan.folders import LAB_FOLDER, writable_sources
from forge.plan.service_graph import ServiceGraph
from forge.plan.values import Key, Observed, Plan, Verb
from forge.spec.services import Service


class Renewal(StrEnum):
    """What happens to the lab between two rounds of a sweep."""

    DISCARD = "discard"  # its data is deleted, and everything runs again
    RESTART = "restart"  # its data stays, no job runs, and the servers that can be restarted are
    NONE = "none"  # nothing is restarted


@dataclass(slots=True)
class LabFacts:
    """What a sweep knows of a lab. The sets hold names of services.

    Attributes:
        volumes, clusters: Those that are older than the sweep.
        running: What ran before the sweep.
        with_files: What had written files outside its mounts by then.
        written: The mounted paths that have changed since the lab started.
        tmpfs: The path of each service's tmpfs, apart from scratch space.
        jobs: What has run as a job.
        possible_jobs: What neither ends nor listens.
        commands: The steps that run a command.
        has_pods: The lab has workloads.
        pod_obstacles: Why these cannot get new pods.
        edited: The running services, and the steps of running clusters, that the first `up` would change.
    """

    services: Sequence[Service] = ()
    volumes: Sequence[str] = ()
    clusters: Sequence[str] = ()
    running: set[str] = field(default_factory=set)
    with_files: set[str] = field(default_factory=set)
    written: Sequence[str] = ()
    tmpfs: dict[str, str] = field(default_factory=dict)
    jobs: set[str] = field(default_factory=set)
    possible_jobs: Collection[str] = ()
    commands: list[str] = field(default_factory=list)
    has_pods: bool = False
    pod_obstacles: Sequence[str] = ()
    edited: Sequence[Key] = ()


@dataclass(frozen=True, slots=True)
class LabSurvey:
    """What a sweep may do to a lab between rounds, with the reasons as phrases for the user.

    Attributes:
        other_data: The data that the sweep did not make, and so may not discard.
        obstacles: Why a restart could lose data, or would leave out a part of what `up` did.
        held_jobs: The jobs that must not run again.
        spared: The other services that are not restarted.
        why_spared: The reasons for that.
        remembering: The services whose memory or data outlives a round.
    """

    other_data: tuple[str, ...] = ()
    obstacles: tuple[str, ...] = ()
    held_jobs: frozenset[str] = frozenset()
    spared: frozenset[str] = frozenset()
    why_spared: tuple[str, ...] = ()
    remembering: frozenset[str] = frozenset()

    @property
    def renewal(self) -> Renewal:
        """The most thorough renewal that is safe."""
        if self.obstacles:
            return Renewal.NONE
        return Renewal.RESTART if self.other_data else Renewal.DISCARD

    @property
    def carried_data(self) -> tuple[str, ...]:
        """What outlives a round, and may carry its failover into the next."""
        return ("the whole lab, which is not restarted",) if self.obstacles else self.other_data


def survey_of(facts: LabFacts) -> LabSurvey:
    """Decide what a sweep may discard, repeat and restart."""
    data = tuple(_other_data(facts))
    obstacles = [f"the command of {step} would not run again" for step in facts.commands]
    obstacles += facts.pod_obstacles
    if not data and not obstacles:
        return LabSurvey()
    graph = ServiceGraph(facts.services)
    servers = graph.services.keys() - facts.jobs
    reasons = dict(_reasons_to_spare(facts, graph))
    spared: set[str] = set()
    for names in reasons.values():
        spared |= graph.with_dependencies(names) & servers
    if spared == servers or (facts.has_pods and facts.jobs):  # a job may have set up any pod
        obstacles += reasons
    if obstacles:
        spared = servers
    remembering = spared | {name for name in servers if _has_lasting_mount(graph.services[name], facts)}
    # Most images write some file. Only a service that chooses among others would note a failover there.
    remembering |= {name for name in servers & facts.with_files if len(graph.used_by(name) & servers) > 1}
    return LabSurvey(
        data,
        tuple(obstacles),
        frozenset(facts.jobs),
        frozenset(spared),
        tuple(reasons),
        frozenset(remembering),
    )


def services_to_end(facts: LabFacts, how: Renewal) -> list[Service]:
    """Return the services that a renewal ends, and that then run again."""
    left_alone = set() if how is Renewal.DISCARD else facts.jobs | survey_of(facts).spared
    return [service for service in facts.services if service.name not in left_alone]


def _other_data(facts: LabFacts) -> Iterator[str]:
    yield from (f"volume {name}" for name in facts.volumes)
    yield from (f"cluster {name}" for name in facts.clusters)
    for source in facts.written:
        yield "the lab's folder" if source == LAB_FOLDER else f"the mounted path {source}"
    yield from (f"the files in service {name}" for name in sorted(facts.with_files))
    yield from (f"the tmpfs of service {name}" for name in facts.tmpfs if name in facts.running)
    graph = ServiceGraph(facts.services)
    for name in sorted(facts.jobs):
        job = graph.services[name]
        if facts.running or not job.auto_start:  # the user may have added to it, if only in memory
            yield f"what the job {name} has set up"
        elif not graph.used_by(name) and not _has_lasting_mount(job, facts):
            yield f"what the job {name} may have written outside the lab, as it depends on no service"


def _reasons_to_spare(facts: LabFacts, graph: ServiceGraph) -> Iterator[tuple[str, set[str]]]:
    for job in sorted(facts.jobs):
        reached = graph.reached_through(graph.maybe_set_up_by(job)) - graph.started_after(job)
        yield f"the job {job} must not run again on data that stays", reached
    for name in facts.possible_jobs:
        yield f"service {name} may be a job", {name}
    for name, path in facts.tmpfs.items():
        if name in facts.running:
            yield f"service {name} would lose its tmpfs at {path}", {name}


def _has_lasting_mount(service: Service, facts: LabFacts) -> bool:
    has_volume = any(mount.name and not mount.read_only for mount in service.volumes)
    has_images_volume = any(name.startswith(f"{service.name}/") for name in facts.volumes)
    return has_volume or has_images_volume or not set(writable_sources(service)).isdisjoint(facts.written)


def repeated_jobs(plan: Plan, jobs: Collection[str]) -> list[str]:
    """Name those of the *jobs* that a plan runs, because they have changed, failed or gone."""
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


def edited_programs(plan: Plan, observed: Mapping[Key, Observed]) -> list[Key]:
    """Return the services and steps whose running containers or pods a plan may replace or remove."""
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


def loss_by_edit(facts: LabFacts, name: str) -> str:
    """Say which data in memory goes if a running service is replaced or removed, if any is known."""
    if name in facts.tmpfs:
        return f"it would delete the tmpfs at {facts.tmpfs[name]}"
    graph = ServiceGraph(facts.services)
    for job in sorted(facts.jobs):
        is_its_store = name in graph.used_by(job) and graph.looks_like_a_store(name)
        if is_its_store and not _has_lasting_mount(graph.services[name], facts):
            return f"it has no volume for what the job {job} has set up"
    return ""


@dataclass(frozen=True, slots=True)
class StaleSetup:
    """A server that has restarted since a job set it up.

    Attributes:
        has_disk: It or one of its dependencies keeps data, so the job's work has probably lasted.
    """

    job: str
    server: str
    has_disk: bool


def stale_setups(facts: LabFacts, live: Mapping[str, Observed], began_at: float) -> Iterator[StaleSetup]:
    """Find the servers that are newer than a job that uses them.

    Args:
        began_at: When the lab was set up. A server that the job does not wait for may start till then.
    """
    graph = ServiceGraph(facts.services)
    servers = live.keys() - facts.jobs
    for job in sorted(facts.jobs & live.keys()):
        for name in sorted(graph.used_by(job) & servers):
            is_ordered = name in graph.direct(job) and not live[name].restarts
            set_up_at = live[job].started_at if is_ordered else None
            if (live[name].started_at or 0.0) <= (set_up_at or began_at):
                continue
            stores = graph.with_dependencies([name]) & servers
            has_disk = any(
                live[one].volumes or _has_lasting_mount(graph.services[one], facts) for one in stores
            )
            yield StaleSetup(job, name, has_disk and name not in facts.tmpfs)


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
