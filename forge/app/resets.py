"""Find what `down -v SERVICE` must remove, so that the next `up` starts and migrates an empty database."""

import shlex
from collections.abc import Collection, Sequence
from dataclasses import replace

from forge.app.lab import LocatedLab
from forge.app.live_services import observe_services, services_to_remove
from forge.errors import UsageError
from forge.plan.readiness.lifetimes import completed_services
from forge.plan.values import Key
from forge.spec.lifetime import Lifetime
from forge.spec.services import Service


def volumes_of(lab: LocatedLab, names: Sequence[str]) -> frozenset[Key]:
    """Return the named volumes that forge.yaml gives the services. Raises UsageError FG0408 for a typo."""
    declared = _declared(lab, names)
    volumes = set()
    for name in services_to_remove(lab, names, declared):
        volumes |= _mounted(declared[name])
    return frozenset(volumes)


def jobs_to_reset(lab: LocatedLab, names: Sequence[str], deleted: Collection[Key]) -> set[str]:
    """Return the services that must go with the *deleted* volumes of the services *names*.

    Those are the ended services that mount one of the volumes, and the finished jobs that depend on their
    users. Raises UsageError FG0963 if another service still runs on one of the volumes.
    """
    declared = _declared(lab, names)
    selected = set(services_to_remove(lab, names, declared))
    found = observe_services(lab, is_quick=True)
    users = {name for name in declared.keys() & found.live.keys() if _mounted(declared[name]) & set(deleted)}
    if running := sorted(name for name in users - selected if found.live[name].is_active):
        command = shlex.join(["praxis-forge", "down", "-v", *sorted(selected), *running])
        raise UsageError(
            "FG0963",
            f"a volume of {', '.join(sorted(selected))} is also in use by {', '.join(running)}",
            hint=f"to delete the volumes of all of them, run `{command}`",
            changed=False,
        )
    lifetimes = replace(lab, named=tuple(names)).load().environment.spec.lifetimes
    finished = completed_services({live.key: live for live in found.live.values()}, found.state.resources)
    jobs = {name for name in finished & declared.keys() if lifetimes[name] is not Lifetime.SERVER}
    return users | {job for job in jobs if needed_by([job], declared.values()) & (selected | users)}


def needed_by(names: Collection[str], services: Collection[Service]) -> set[str]:
    """Return the services on which *names* depend, directly or through others."""
    declared = {service.name: service for service in services}
    needed: set[str] = set()
    pending = [name for name in names if name in declared]
    while pending:
        further = {one.name for one in declared[pending.pop()].depends_on} & declared.keys() - needed
        needed |= further
        pending += further
    return needed


def _declared(lab: LocatedLab, names: Sequence[str]) -> dict[str, Service]:
    return {one.name: one for one in replace(lab, named=tuple(names)).load().environment.spec.services}


def _mounted(service: Service) -> set[Key]:
    return {Key("volume", mount.name) for mount in service.volumes if mount.name}
