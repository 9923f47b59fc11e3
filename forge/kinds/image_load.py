"""Load images onto KIND nodes so that pods need no registry.

An image is skipped if the nodes already have the engine's version of it. Embedded clusters run commands
instead of images and need no loading.
"""

from __future__ import annotations

from typing import Final

from forge.errors import UsageError
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import ClusterResource, Driver, LoadResource
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.model import Environment

KIND: Final = "load"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return one load per image and cluster. Raises UsageError FG0719 if `load` names an existing cluster."""
    if context.runtime == "embedded":
        return ()
    _refuse_existing(spec)
    own = [c.name for c in spec.spec.clusters if c.driver != "existing"]
    prefix = spec.spec.runtime.cluster_prefix
    return tuple(
        _desired(LoadResource(image.name, cluster, f"{prefix}-{cluster}"))
        for cluster in own
        for image in spec.spec.images
        if image.is_loaded_into(cluster)
    )


def _refuse_existing(spec: Environment) -> None:
    existing = {c.name for c in spec.spec.clusters if c.driver == "existing"}
    problems = [f"image {i.name!r} into {c!r}" for i in spec.spec.images for c in i.load if c in existing]
    if problems:
        raise UsageError(
            "FG0719",
            "cannot load an image into a cluster that Forge did not create",
            why="; ".join(problems),
            hint="push it to a registry that this cluster pulls from, and take the cluster out of `load`",
            changed=False,
        )


def _desired(resource: LoadResource) -> Desired:
    image, cluster = Key("image", resource.reference), Key("cluster", resource.cluster)
    return Desired(
        key=Key(KIND, f"{resource.cluster}/{resource.reference}"),
        name=resource.reference,
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=(Need(cluster), Need(image)),
        owned=False,
        follows=(image,),
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, LoadResource):
        raise TypeError(f"{desired.key} is not an image load")
    cluster = ClusterResource(resource.cluster, resource.full_name, Driver.KIND)
    return context.images.load(resource.reference, (cluster,), context.progress, context.cancel)


def remove(observed: Observed, context: ApplyContext) -> None:
    """Keep the image: pods may still use it, and it disappears with the cluster."""
