"""`ls` and `gc`: the environments of this host, and the end of those whose folder is gone."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from forge.errors import ForgeError
from forge.host import leftovers
from forge.host.engine import Engine
from forge.plan.reports.environments import EnvironmentStatus, EnvironmentSummary, unregistered_environments
from forge.plan.values import Owner
from forge.state import registry
from forge.state.registry import Entry
from forge.state.store import StateStore

Note = Callable[[str], None]


def environments(note: Note) -> tuple[EnvironmentSummary, ...]:
    """All that this user noted, and all that the container engine has things of. Changes nothing."""
    entries = registry.entries()
    on_docker = _count_on_engine("docker", note)
    # Any podman command creates its storage, so Podman is queried only for users who have a lab on it.
    on_podman = _count_on_engine("podman", note) if any(e.runtime == "podman" for e in entries) else {}
    known = {e.environment_id: _line(e, on_podman if e.runtime == "podman" else on_docker) for e in entries}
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


def _line(entry: Entry, engine: Mapping[Owner, int]) -> EnvironmentSummary:
    owner = Owner(entry.environment, entry.environment_id)
    state = None
    with suppress(ForgeError):
        state = StateStore(Path(entry.state_dir)).read()
    on_engine = engine.get(owner, 0)
    if state is None or state.owner != owner:
        standing = (
            EnvironmentStatus.ORPHAN if _is_gone(entry, has_state=state is not None) else EnvironmentStatus.UP
        )
        return EnvironmentSummary(owner, standing, entry.runtime, entry.state_dir, None, on_engine)
    last = state.last_operation
    told = f"{last.command} {last.outcome}" if last is not None else ""
    return EnvironmentSummary(
        owner, EnvironmentStatus.UP, state.runtime, entry.state_dir, len(state.resources), on_engine, told
    )


def _is_gone(entry: Entry, *, has_state: bool) -> bool:
    """Its folder is not there, or is another environment's. Where only the state file is lost or damaged,
    `down` still knows what is to go."""
    return has_state or not Path(entry.state_dir).is_dir()


def collect(note: Note, *, dry_run: bool = False) -> tuple[tuple[EnvironmentSummary, tuple[str, ...]], ...]:
    """Takes away what orphans left; gives each with the names of what went. What only the engine knows
    is left: nobody here can tell whether its folder is gone.

    On the embedded runtime nothing is left: its supervisor ends with its folder.
    """
    orphans = [line for line in environments(note) if line.state is EnvironmentStatus.ORPHAN]
    return tuple((line, () if dry_run else _collect(line)) for line in orphans)


def _collect(line: EnvironmentSummary) -> tuple[str, ...]:
    gone: tuple[str, ...] = ()
    if line.on_engine:
        gone = leftovers.remove(Engine(line.runtime), line.owner)
    registry.forget(line.owner.environment_id)
    return gone
