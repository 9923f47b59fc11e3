"""The faults that act on a service's named volumes: `power-loss` and `disk-full`."""

import threading
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import final

from forge import delete
from forge.app.faults.kind import FaultKind, FaultRequest, Injection, RestoreContext
from forge.app.faults.kinds.halting import service_lapse
from forge.app.faults.targets import FaultContext, not_running, recorded_key, rejection
from forge.app.faults.view import LabView
from forge.app.lab import now
from forge.app.observed import ObservedState, observe_lab
from forge.errors import UsageError
from forge.notes import WarningNote
from forge.plan.data_safety.deletion_policy import POWER_LOSS, DeletionPolicy
from forge.plan.details import Mark
from forge.plan.faults.records import Fault, FaultMode, TargetType
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import is_named_volume
from forge.plan.values import Key, Observed, Phase
from forge.threads import parallel_map

_NEEDS_A_DISK = "give the volume a `size`, and run on Docker or as root"
_SURVIVORS = "unsynced overwrites, renames and deletions survive there"

_freeing = threading.Lock()
"""The lock held while a `disk-full` fault ends.

Two faults on a shared volume may end together. Without the lock, each would see the other as still active,
and neither would free the volume.
"""


@final
class PowerLoss(FaultKind):
    """Kill services together, and discard what they have not synced."""

    mode = FaultMode.POWER_LOSS
    targets = (TargetType.SERVICE,)
    settings = ("whole_disk",)
    ends_processes = True
    # The kill makes requests fail whatever happens to the disk, so a failure says nothing about lost data.
    failures_are_evidence = False
    acts_on_volumes = True

    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        """Validate the services, and return for each a power-loss fault and the function that injects it.

        Only the last service's function acts. It cuts the power of all the services, so that they die
        together.
        """
        observed = _observe(context)
        services = _services(context, observed, request.names)
        volumes: dict[Key, Observed] = {}
        for service in services:
            _require_running(context, service)
            for volume in _volumes(context, observed, service, self.mode):
                self._require_a_switch(context, service, volume, whole_disk=request.whole_disk)
                volumes[volume.key] = volume
        _require_every_user(context, observed, services, list(volumes.values()))

        def act(fault: Fault) -> None:
            if fault.key == services[-1].key:
                _cut_power(context, fault, services, list(volumes.values()))

        def fault_of(service: Observed) -> Fault:
            unused = _unused_volumes(context, service, _volumes(context, observed, service, self.mode))
            return Fault(str(service.key), self.mode, now(), unused_volumes=unused)

        return [(fault, act) for fault in parallel_map(fault_of, services, len(services))]

    def _require_a_switch(
        self, context: FaultContext, service: Observed, volume: Observed, *, whole_disk: bool
    ) -> None:
        if whole_disk and not volume.size:
            why = f"a whole disk was demanded, and {volume.key} is a folder: "
            why += context.host.disks.why_no_size() or "it has no size"
            raise _unsuitable(self.mode, service, why, _NEEDS_A_DISK)
        why = context.host.disks.why_no_power_loss(volume)
        if why:
            hint = "give the volume a `size` with Docker or as root, or run embedded with the lab on ext4"
            raise _unsuitable(self.mode, service, why, hint)

    def restore(self, fault: Fault, context: RestoreContext) -> None:
        """Remove the power loss from the lab's state.

        The discarded data stays lost. The restore's plan starts the service, like any other service that is
        down.
        """
        context.journal.remove_fault(fault)

    def lapse(self, fault: Fault, lab: LabView) -> str:
        return service_lapse(fault, lab)

    def missing_evidence(self, fault: Fault, lab: LabView) -> str:  # noqa: ARG002 - the injection shows it
        if fault.unused_volumes or not fault.intact_folders:
            return _why_unused(fault)
        return f"{_are_folders(fault.intact_folders)}, and no block could be discarded; {_NEEDS_A_DISK}"


def _cut_power(
    context: FaultContext, fault: Fault, services: Sequence[Observed], volumes: Sequence[Observed]
) -> None:
    def kill(service: Observed) -> None:
        context.host.stop_service(service, 0.0)

    def kill_all() -> None:
        for service in services:
            context.journal.mark_stopped(service.key)
        # The embedded runtime's supervisor kills the services one after another. All are paused first, so
        # that none lives to react to the death of another.
        if len(services) > 1 and traits_of(context.state.runtime).uses_loopback:
            parallel_map(context.host.pause_service, services, len(services))
        parallel_map(kill, services, len(services))

    applying = replace(context.apply_context(fault.name), deletions=DeletionPolicy(POWER_LOSS))
    unchanged = delete.unsynced_data(volumes, kill_all, applying)
    folders = [volume.key for volume in volumes if not volume.size]
    if len(folders) == len(volumes) and unchanged.issuperset(folders):
        context.note(f"{_are_folders(folders)}, and no block was discarded; {_SURVIVORS}")
        for cut in context.state.faults:
            if cut.key in {service.key for service in services}:
                context.journal.replace_fault(replace(cut, intact_folders=tuple(folders)))
    elif folders:
        context.note(
            WarningNote(
                f"{_are_folders(folders)}, and only unsynced new blocks were zeroed; {_SURVIVORS}, "
                f"so a test that lost nothing does not show that writes are safe; {_NEEDS_A_DISK}"
            )
        )


def _are_folders(folders: Sequence[Key]) -> str:
    names = ", ".join(map(str, folders))
    return f"{names} is a folder and not a disk" if len(folders) == 1 else f"{names} are folders, not disks"


@final
class DiskFull(FaultKind):
    """Fill the volumes of services."""

    mode = FaultMode.DISK_FULL
    targets = (TargetType.SERVICE,)
    acts_on_volumes = True

    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        observed = _observe(context)

        def act(fault: Fault) -> None:
            for key in fault.volumes:
                context.host.disks.fill(observed[key])

        injections: list[Injection] = []
        for service in _services(context, observed, request.names):
            disks = tuple(one.key for one in _volumes(context, observed, service, self.mode) if one.size)
            if not disks:
                why = context.host.disks.why_no_size() or "none of its volumes has a size"
                raise _unsuitable(self.mode, service, why, _NEEDS_A_DISK)
            unused = _unused_volumes(context, service, [observed[key] for key in disks])
            name = f"{self.mode}:{service.key.name}"
            injections.append((Fault(name, self.mode, now(), volumes=disks, unused_volumes=unused), act))
        return injections

    def restore(self, fault: Fault, context: RestoreContext) -> None:
        """End the fault, and remove it from the state.

        A volume that services share stays full until the last of their faults ends.
        """
        journal = context.journal
        host = context.applying.host
        with _freeing:
            records = journal.state.resources
            keys = records.keys() & fault.volumes
            for other in journal.state.faults:
                if other.name != fault.name:
                    keys -= set(other.volumes)
            observed = host.observe(context.applying.owner, {key: records[key].name for key in keys})
            for key in keys & observed.keys():
                if observed[key].size:
                    host.disks.free(observed[key])
            journal.remove_fault(fault)

    def lapse(self, fault: Fault, lab: LabView) -> str:  # noqa: ARG002 - it cannot lapse
        """Return "", because a `disk-full` fault never counts as having lost its effect.

        If the service frees space itself, that is part of its reaction to the fault.
        """
        return ""

    def missing_evidence(self, fault: Fault, lab: LabView) -> str:  # noqa: ARG002 - the injection shows it
        return _why_unused(fault)


def _unused_volumes(context: FaultContext, service: Observed, volumes: Sequence[Observed]) -> tuple[Key, ...]:
    """Return the keys of *volumes* if the running service has written to none of them, or else ().

    A disk fault on unused volumes proves nothing. If the service has written to only some, warn about the
    others.
    """
    started_at = service.started_at
    if service.phase is not Phase.RUNNING or started_at is None:
        return ()
    unused = tuple(one.key for one in volumes if not context.host.disks.was_written(one, started_at))
    if len(unused) == len(volumes):
        return unused
    for key in unused:
        context.note(
            WarningNote(f"{service.key} has not written to {key}, so the fault proves nothing about it")
        )
    return ()


def _why_unused(fault: Fault) -> str:
    if not fault.unused_volumes:
        return ""
    names = ", ".join(map(str, fault.unused_volumes))
    return (
        f"service {fault.target.name} had written nothing to {names} since its start; "
        "mount the volume at its data directory, and write before the fault"
    )


def _observe(context: FaultContext) -> dict[Key, Observed]:
    """Observe the lab's own services and named volumes."""
    state = context.state
    records = {k: r for k, r in state.resources.items() if k.kind == "service" or is_named_volume(k)}
    found = observe_lab(ObservedState(context.host, context.adapters, state.owner, now(), records), {}, {})
    return {key: live for key, live in found.items() if key in records and live.owner == state.owner}


def _services(
    context: FaultContext, observed: Mapping[Key, Observed], names: Sequence[str]
) -> list[Observed]:
    services = {}
    for name in names:
        key = recorded_key(context, name)
        if key not in observed:
            raise not_running(str(key), "it does not exist")
        services[key] = observed[key]
    return list(services.values())


def _require_running(context: FaultContext, service: Observed) -> None:
    """Raise UsageError if the target of a power loss is not running, or is halted by another fault.

    A container engine has already flushed the disk of a service that is down, so no data would be lost.
    """
    for fault in context.state.faults:
        if fault.key == service.key:
            why = f"it is {fault.mode.outcome} by `fault {fault.mode}`"
            hint = f"run `praxis-forge fault restore {fault.name}` first"
            raise rejection(f"cannot cut the power of {service.key}", why, hint)
    if service.phase is not Phase.RUNNING:
        raise not_running(str(service.key), f"it is {service.phase}")


def _volumes(
    context: FaultContext, observed: Mapping[Key, Observed], service: Observed, how: FaultMode
) -> list[Observed]:
    """Return the named volumes that a service mounts, on which a disk fault acts.

    Raises UsageError FG0840 if the service mounts none, or if its writes would not reach one of them, as when
    another mount covers a folder inside the volume.
    """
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
    """Refuse a power loss if one of the volumes is also mounted by a live service that is not a target.

    A volume cannot lose power under a process that keeps running.
    """
    for key, other in observed.items():
        is_alive = other.phase in (Phase.RUNNING, Phase.STARTING) or other.mark is Mark.PAUSED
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
