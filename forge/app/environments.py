"""`ls` and `gc`: list the labs on this host and remove orphaned ones."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from forge.app import kubeconfig_files
from forge.errors import ForgeError
from forge.host import leftovers
from forge.host.engine import Engine
from forge.plan.reports.environments import EnvironmentStatus, EnvironmentSummary, unregistered_environments
from forge.plan.values import Owner
from forge.state import location, registry
from forge.state.registry import RegistryEntry
from forge.state.store import StateStore

type Note = Callable[[str], None]


def environments(note: Note) -> tuple[EnvironmentSummary, ...]:
    """List this user's registered labs and any others with resources on the container engine."""
    entries = registry.entries()
    on_docker = _count_on_engine("docker", note)
    # Any podman command creates its storage, so Podman is queried only for users who have a lab on it.
    on_podman = _count_on_engine("podman", note) if any(e.runtime == "podman" for e in entries) else {}
    known = {
        e.environment_id: _summary(e, on_podman if e.runtime == "podman" else on_docker) for e in entries
    }
    unknown_on_podman = (
        replace(line, runtime="podman") for line in unregistered_environments(known, on_podman)
    )
    return (*known.values(), *unregistered_environments(known, on_docker), *unknown_on_podman)


def _count_on_engine(runtime: str, note: Note) -> Mapping[Owner, int]:
    engine = Engine(runtime)
    try:
        return leftovers.count_by_owner(engine) if engine.is_reachable() else {}
    except ForgeError as error:
        note(f"cannot query {runtime}: {error.why or error.what}")
        return {}


def _summary(entry: RegistryEntry, engine: Mapping[Owner, int]) -> EnvironmentSummary:
    owner = Owner(entry.environment, entry.environment_id)
    state = None
    with suppress(ForgeError):
        state = StateStore(Path(entry.state_dir)).read()
    on_engine = engine.get(owner, 0)
    if state is None or state.owner != owner:
        return _without_state(entry, on_engine, is_reused=state is not None)
    last = state.last_operation
    reported = f"{last.command} {last.outcome}" if last is not None else ""
    standing = EnvironmentStatus.STOPPED if state.is_stopped else EnvironmentStatus.UP
    if state.suspension is not None:
        standing = EnvironmentStatus.SUSPENDED
    return EnvironmentSummary(
        owner, standing, state.runtime, entry.state_dir, len(state.resources), on_engine, reported
    )


def _without_state(entry: RegistryEntry, on_engine: int, *, is_reused: bool) -> EnvironmentSummary:
    """Return the `ls` row of a registered lab whose state cannot be read at the registered path.

    The lab is shown as moved, or as an orphan if its directory is gone or belongs to another lab. Otherwise,
    as with a damaged state file, it is shown as up.
    """
    standing = EnvironmentStatus.UP
    state_dir = entry.state_dir
    if location.has_moved(entry):
        standing = EnvironmentStatus.MOVED
        state_dir = str(location.new_home(entry) or entry.state_dir)
    elif is_reused or location.is_gone(entry.state_dir):
        standing = EnvironmentStatus.ORPHAN
    owner = Owner(entry.environment, entry.environment_id)
    return EnvironmentSummary(owner, standing, entry.runtime, state_dir, None, on_engine)


def remove_orphans(
    note: Note, *, dry_run: bool = False
) -> tuple[tuple[EnvironmentSummary, tuple[str, ...]], ...]:
    """Remove the containers and other engine resources of orphaned labs, and unregister those labs.

    A lab is an orphan if its state directory is gone or belongs to another lab, unless it is known to have
    moved. Returns each orphan with the names of its resources, which *dry_run* only lists.

    Unregistered labs are skipped, because their directory is unknown. Embedded labs leave no process behind:
    the supervisor exits when its directory is deleted.
    """
    results = []
    for line in environments(note):
        if line.state is EnvironmentStatus.MOVED:
            note(f"keeping {line.owner.environment}: its folder was moved, not deleted; run `down` there")
        if line.state is not EnvironmentStatus.ORPHAN:
            continue
        engine = Engine(line.runtime)
        names = leftovers.names(engine, line.owner) if line.on_engine else ()
        if names and not dry_run:
            leftovers.remove(engine, line.owner)
        links = kubeconfig_files.remove_abandoned(line.owner.environment_id, dry_run=dry_run)
        if not dry_run:
            registry.unregister(line.owner.environment_id)
        results.append((line, (*names, *(f"kubeconfig {path}" for path in links))))
    return tuple(results)
