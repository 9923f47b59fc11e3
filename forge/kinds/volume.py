"""The resource kind for the named volumes of spec.volumes.

Volumes that images declare are managed by the host adapter instead. forge/plan/services/volumes.py
decides which volumes are kept.
"""

from typing import Final

from forge import delete
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import DiskResource
from forge.plan.services.volumes import declared_size, retention_of, volume_location
from forge.plan.values import Change, Desired, Key, Observed
from forge.spec.model import Environment

KIND: Final = "volume"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    return tuple(
        Desired(
            Key(KIND, volume.name),
            volume_location(volume, spec.metadata.name, context),
            retention_of(volume.keep),
            DiskResource(volume.size or 0, volume.tmpfs) if volume.size or volume.tmpfs else None,
            in_place=True,
        )
        for volume in spec.spec.volumes
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    size = declared_size(desired)
    if not size:
        disk = desired.resource if isinstance(desired.resource, DiskResource) else DiskResource(0)
        context.host.ensure_volume(desired.key, desired.name, context.owner, disk.tmpfs, disk.compose_name)
        return desired.name
    context.host.disks.ensure(desired.key, desired.name, context.owner, size)
    # A volume that an earlier lab kept may still be full, if that lab went down during a `disk-full` fault.
    if observed is not None and observed.size and observed.fingerprint is None:
        context.host.disks.free(observed)
    return desired.name


def remove(observed: Observed, context: ApplyContext) -> None:
    delete.volume(observed, context)
