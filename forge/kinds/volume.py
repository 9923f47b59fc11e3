"""Named volumes. The host manages the volumes that images declare; forge/plan/data.py decides what stays."""

from __future__ import annotations

from typing import Final

from forge.plan.data import DISPOSABLE, KEEP
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.values import Change, Desired, Key, Observed
from forge.spec.model import Environment

KIND: Final = "volume"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    return tuple(
        Desired(
            Key(KIND, volume.name),
            location(volume.name, spec, context),
            KEEP if volume.keep else DISPOSABLE,
            None,
            in_place=True,
        )
        for volume in spec.spec.volumes
    )


def location(name: str, spec: Environment, context: PlanContext) -> str:
    """Return the volume's name on the engine, or its directory on the embedded runtime."""
    if context.runtime == "embedded":
        return f"{context.state_dir}/volumes/{name}"
    return f"{spec.metadata.name}_{name}"


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    context.host.ensure_volume(desired.key, desired.name, context.owner)
    return desired.name


def remove(observed: Observed, context: ApplyContext) -> None:
    context.host.remove_volume(observed)
