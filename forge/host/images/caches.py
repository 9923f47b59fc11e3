"""List and remove the volumes of pull-through caches, which all labs on an engine share."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from functools import partial

from forge import delete
from forge.errors import OperationFailed, UsageError
from forge.host.engine import Engine, volumes
from forge.plan.data import CACHE_VOLUMES
from forge.plan.gate import CACHE_CLEAR, DeletionGate
from forge.plan.registries import cached_host


@dataclass(frozen=True, slots=True)
class StoredCache:
    """host: the upstream registry. containers: those that mount the volume."""

    host: str
    volume: str
    containers: tuple[str, ...]


def stored_caches(engine: Engine, hosts: Collection[str] = ()) -> list[StoredCache]:
    """Return the caches of *hosts*, or all. Raises UsageError FG0408 for a host without one."""
    listed = engine.query("list volumes", "volume", "ls", "--quiet").split()
    found = [
        StoredCache(cached_host(name), name, tuple(c.name for c in engine.containers(("volume", name))))
        for name in sorted(listed)
        if name.startswith(CACHE_VOLUMES)
    ]
    known = dict.fromkeys(cache.host for cache in found)
    if unknown := [host for host in hosts if host not in known]:
        hint = f"caches: {', '.join(known) or 'none'}"
        raise UsageError("FG0408", f"there is no cache of {', '.join(unknown)}", hint=hint, changed=False)
    return [cache for cache in found if not hosts or cache.host in hosts]


def clear(engine: Engine, hosts: Collection[str], *, dry_run: bool) -> list[StoredCache]:
    """Remove the caches of *hosts*, or all. Raises OperationFailed FG0854 first if one is in use."""
    found = stored_caches(engine, hosts)
    if used := [f"{c.host} is used by {', '.join(c.containers)}" for c in found if c.containers]:
        raise OperationFailed(
            "FG0854",
            "cannot remove a cache that a lab uses",
            why="; ".join(used),
            hint="run `praxis-forge down` in that lab first, or name other registries",
            changed=False,
        )
    for cache in () if dry_run else found:
        remove = partial(volumes.remove, engine, cache.volume)
        delete.outside_a_plan([cache.volume], DeletionGate(CACHE_CLEAR), remove)
    return found
