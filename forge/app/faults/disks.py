"""Validate and inject the faults that act on a service's named volumes: `power-loss` and `disk-full`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from forge import delete
from forge.app.faults.targets import FaultContext, Injection, not_running, parse_target, recorded_key, refusal
from forge.app.lab import now
from forge.app.reconcile.observed import ObservedState, observe_lab
from forge.errors import UsageError
from forge.plan.data import is_named_volume
from forge.plan.deletion_policy import POWER_LOSS, DeletionPolicy
from forge.plan.faults import Fault, FaultMode, TargetType
from forge.plan.values import PAUSED, Key, Observed, Phase
from forge.threads import parallel_map

_PARTIAL_LOSS = (
    "is a folder and not a disk, so only its unsynced new blocks were lost, and now read as zeros; "
    "unsynced overwrites, renames and deletions survive"
)
_NO_LOSS = (
    "lost nothing: either all was synced, or the unsynced writes began no new 4 KiB block; "
    "write larger values or raise the rate to tell which"
)


def power_loss_injections(context: FaultContext, names: Sequence[str]) -> list[Injection]:
    """Validate the faults. The last action applies them all, so that the services die together."""
    how = FaultMode.POWER_LOSS
    observed = _observe(context)
    services = _services(context, observed, names, how)
    volumes: dict[Key, Observed] = {}
    for service in services:
        _require_running(context, service)
        for volume in _volumes(context, observed, service, how):
            why = context.host.disks.why_no_power_loss(volume)
            if why:
                hint = "give the volume a `size` with Docker or as root, or run embedded with the lab on ext4"
                raise _unsuitable(how, service, why, hint)
            volumes[volume.key] = volume
    _require_every_user(context, observed, services, list(volumes.values()))

    def kill(service: Observed) -> None:
        context.host.stop_service(service, 0.0)

    def kill_all() -> None:
        for service in services:
            context.journal.mark_stopped(service.key)
        parallel_map(kill, services, len(services))

    def act(fault: Fault) -> None:
        if fault.key != services[-1].key:
            return
        applying = replace(context.apply_context(fault.name), deletions=DeletionPolicy(POWER_LOSS))
        unchanged = delete.unsynced_data(list(volumes.values()), kill_all, applying)
        for volume in volumes.values():
            if not volume.size:
                context.note(f"warning: {volume.key} {_PARTIAL_LOSS}")
            if volume.key in unchanged:
                context.note(f"warning: {volume.key} {_NO_LOSS}")

    return [(Fault(str(service.key), how, now()), act) for service in services]


def disk_full_injections(context: FaultContext, names: Sequence[str]) -> list[Injection]:
    how = FaultMode.DISK_FULL
    observed = _observe(context)

    def act(fault: Fault) -> None:
        for key in fault.volumes:
            context.host.disks.fill(observed[key])

    injections: list[Injection] = []
    for service in _services(context, observed, names, how):
        disks = tuple(volume.key for volume in _volumes(context, observed, service, how) if volume.size)
        if not disks:
            why = context.host.disks.why_no_size() or "none of its volumes has a size"
            raise _unsuitable(how, service, why, "give the volume a `size`, and run on Docker or as root")
        injections.append((Fault(f"{how}:{service.key.name}", how, now(), volumes=disks), act))
    return injections


def _observe(context: FaultContext) -> dict[Key, Observed]:
    """Observe the lab's own services and named volumes."""
    state = context.state
    records = {k: r for k, r in state.resources.items() if k.kind == "service" or is_named_volume(k)}
    found = observe_lab(ObservedState(context.host, context.adapters, state.owner, now(), records), {}, {})
    return {key: live for key, live in found.items() if key in records and live.owner == state.owner}


def _services(
    context: FaultContext, observed: Mapping[Key, Observed], names: Sequence[str], how: FaultMode
) -> list[Observed]:
    services = {}
    for name in names:
        is_workload = parse_target(name).type is TargetType.WORKLOAD
        if is_workload or recorded_key(context, name).kind != "service":
            why = f"`fault {how}` supports only services"
            raise refusal(
                f"cannot inject `fault {how}` into {name}", why, "name a service with a named volume"
            )
        key = recorded_key(context, name)
        if key not in observed:
            raise not_running(str(key), "it does not exist")
        services[key] = observed[key]
    return list(services.values())


def _require_running(context: FaultContext, service: Observed) -> None:
    """An engine has already flushed the disk of a service that is down."""
    for fault in context.state.faults:
        if fault.key == service.key:
            why = f"it is {fault.mode.outcome} by `fault {fault.mode}`"
            hint = f"run `praxis-forge fault restore {fault.name}` first"
            raise refusal(f"cannot cut the power of {service.key}", why, hint)
    if service.phase is not Phase.RUNNING:
        raise not_running(str(service.key), f"it is {service.phase}")


def _volumes(
    context: FaultContext, observed: Mapping[Key, Observed], service: Observed, how: FaultMode
) -> list[Observed]:
    mounted = context.host.disks.mounted_by(service)
    volumes = [live for key, live in observed.items() if is_named_volume(key) and live.id in mounted]
    if not volumes:
        hint = "declare one with a `size` in spec.volumes, and mount it at the service's data directory"
        raise _unsuitable(how, service, "it mounts no named volume", hint)
    for volume in volumes:
        why = context.host.disks.why_bypassed(volume, service)
        if why:
            hint = "mount the volume at the data directory itself, with no other mount below it"
            raise _unsuitable(how, service, why, hint)
    return volumes


def _require_every_user(
    context: FaultContext,
    observed: Mapping[Key, Observed],
    services: Sequence[Observed],
    volumes: Sequence[Observed],
) -> None:
    """A volume cannot lose power under a process that lives on."""
    for key, other in observed.items():
        is_alive = other.phase in (Phase.RUNNING, Phase.STARTING) or other.detail == PAUSED
        if key.kind != "service" or other in services or not is_alive:
            continue
        mounted = context.host.disks.mounted_by(other)
        for volume in volumes:
            if volume.id in mounted:
                raise UsageError(
                    "FG0840",
                    f"cannot cut the power of {volume.key}",
                    why=f"{key} also mounts it",
                    hint=f"name {key.name} too, or stop it first",
                    changed=False,
                )


def _unsuitable(how: FaultMode, service: Observed, why: str, hint: str) -> UsageError:
    what = f"cannot inject `fault {how}` into {service.key}"
    return UsageError("FG0840", what, why=why, hint=hint, changed=False)
