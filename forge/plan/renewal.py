"""Decide what may go when a lab's services start anew, and what may remember an earlier run. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from forge.plan.data import is_named_volume
from forge.plan.folders import writable_sources
from forge.plan.values import Key, Observed, Phase
from forge.spec.services import Service

_HAS_ENDED = (Phase.COMPLETED, Phase.FAILED)


@dataclass(frozen=True, slots=True)
class OlderData:
    """What a lab held before a sweep, which no renewal may discard. A service is known by its id.

    with_files: the services that had written outside their mounts. in_memory: those that ran with data in a
    tmpfs. finished: the jobs that had completed. clusters: those that existed.
    missing: the named volumes that did not exist. Any other is older, even if forge.yaml names it only later.
    """

    volumes: frozenset[Key] = frozenset()
    with_files: frozenset[str] = frozenset()
    in_memory: frozenset[str] = frozenset()
    finished: frozenset[str] = frozenset()
    clusters: frozenset[str] = frozenset()
    missing: frozenset[Key] = frozenset()


@dataclass(frozen=True, slots=True)
class Renewal:
    """What happens to the services and volumes before `up` starts them again.

    stopped: shut down, and started with their files. removed: created anew. killed: those of the latter that
    write nothing that stays, and so need no time to shut down. remaining: the data that stays, as phrases.
    """

    stopped: tuple[Observed, ...]
    removed: tuple[Observed, ...]
    killed: frozenset[Key]
    volumes: tuple[Observed, ...]
    remaining: tuple[str, ...]


def plan_renewal(
    services: Collection[Service], observed: Mapping[Key, Observed], older: OlderData
) -> Renewal:
    """*observed* has the lab's own services and volumes."""
    present = {one.name: one for one in services if Key("service", one.name) in observed}
    live = {name: observed[Key("service", name)] for name in present}
    has_folders = any(map(writable_sources, services))
    has_older_data = bool(older.volumes or older.with_files or older.in_memory or has_folders)
    remaining = []
    stopped = []
    removed = []
    for name, service in live.items():
        if service.id in older.in_memory:
            remaining.append(f"service {name}, which is not restarted because it has data in a tmpfs")
        elif service.id in older.finished and has_older_data:
            continue  # a job that runs again might reset that data
        elif service.id in older.with_files:
            stopped.append(service)
            if service.phase not in _HAS_ENDED:
                remaining.append(f"the files that service {name} wrote outside its volumes")
        else:
            removed.append(service)

    kept = set(older.volumes)
    kept.update(key for key in observed if is_named_volume(key) and key not in older.missing)
    for name, service in live.items():
        if service not in removed:
            kept.update(_volumes_of(present[name], observed))
    written: dict[str, set[Key]] = {}
    for name, declared in present.items():
        written[name] = _volumes_of(declared, observed, only_written=True)
    all_written: set[Key] = set().union(*written.values())
    remaining += [f"volume {key.name}" for key in sorted(all_written & kept)]
    discarded = [observed[key] for key in sorted(all_written - kept)]
    killed = set()
    for service in removed:
        name = service.key.name
        if written[name].isdisjoint(kept) and not writable_sources(present[name]):
            killed.add(service.key)
    return Renewal(tuple(stopped), tuple(removed), frozenset(killed), tuple(discarded), tuple(remaining))


def _volumes_of(service: Service, observed: Collection[Key], *, only_written: bool = False) -> set[Key]:
    """Return the named volumes that a service mounts, and those that its image declares."""
    named = {mount.name for mount in service.volumes if not (only_written and mount.read_only)}
    found = set()
    for key in observed:
        if (is_named_volume(key) and key.name in named) or (
            key.traits.is_storage and key.name.startswith(f"{service.name}/")
        ):
            found.add(key)
    return found
