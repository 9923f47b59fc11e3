"""Get images to clusters: onto the nodes of a KIND cluster, or into a registry for an existing one.

An image is skipped if the nodes already have the engine's version of it. Embedded clusters run commands
instead of images and need no loading.
"""

from typing import Final

from forge.errors import UsageError
from forge.plan.fingerprint import fingerprint
from forge.plan.images.registries import local_registry
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import ClusterResource, Driver, LoadResource
from forge.plan.values import Change, Condition, Desired, Key, Need, Observed
from forge.spec.images import Image
from forge.spec.model import Cluster, Environment
from forge.spec.registry import LOCAL

KIND: Final = "load"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return a resource for each image that must be loaded into a cluster, or pushed for an existing one.

    Raises UsageError FG0719 if an image without `push` is to be loaded into an `existing` cluster.
    """
    if not context.traits.runs_images:
        return ()
    _reject_existing(spec)
    return tuple(
        _desired(image, cluster, spec, context)
        for cluster in spec.spec.clusters
        for image in spec.spec.images
        if image.is_loaded_into(cluster.name) and (cluster.driver != "existing" or image.push)
    )


def _reject_existing(spec: Environment) -> None:
    existing = {c.name for c in spec.spec.clusters if c.driver == "existing"}
    unpushed = [image for image in spec.spec.images if image.push is None]
    if problems := [f"image {i.name!r} into {c!r}" for i in unpushed for c in i.load if c in existing]:
        raise UsageError(
            "FG0719",
            "cannot load an image into a cluster that Forge did not create",
            why="; ".join(problems),
            hint="set the image's `push` to a reference that this cluster can pull",
            changed=False,
        )


def _desired(image: Image, cluster: Cluster, spec: Environment, context: PlanContext) -> Desired:
    local = local_registry(spec, context.allocation)
    if cluster.driver == "existing":
        resource = LoadResource(image.name, cluster.name, push=image.push)
    else:
        via = local.route(image.name) if local and image.build else None
        resource = LoadResource(image.name, cluster.name, spec.spec.runtime.kind_name(cluster.name), via)
    source = Key("image", image.name)
    registry = [Key("service", LOCAL)] if local and (resource.via or resource.push) else []
    return Desired(
        key=Key(KIND, f"{cluster.name}/{image.name}"),
        name=image.name,
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=(
            Need(Key("cluster", cluster.name)),
            Need(source),
            *(Need(k, Condition.HEALTHY) for k in registry),
        ),
        owned=False,
        follows=(source, *registry),
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, LoadResource):
        raise TypeError(f"{desired.key} is not an image load")
    if resource.push is not None:
        return context.images.push(resource.reference, resource.push, context.progress, context.cancel)
    cluster = ClusterResource(resource.cluster, resource.full_name, Driver.KIND)
    return context.images.load(resource.reference, (cluster,), context.progress, context.cancel, resource.via)


def remove(observed: Observed, context: ApplyContext) -> None:
    """Do nothing: an image that was loaded into a cluster or pushed for it stays, as pods may use it."""
