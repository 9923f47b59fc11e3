"""Point a KIND cluster's nodes at the lab's registries, and announce the local one as KEP-1755 describes.

This is not part of the cluster's configuration, so changing spec.registry never replaces a cluster.
"""

from typing import Final

from forge import delete
from forge.plan.fingerprint import fingerprint
from forge.plan.images.registries import local_registry, node_hosts
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyResult, PlanContext
from forge.plan.objects import ObjectRef
from forge.plan.resources import ClusterResource, Driver, MirrorsResource
from forge.plan.values import Change, Condition, Desired, Key, Need, Observed
from forge.spec.model import Environment
from forge.spec.registry import LOCAL

KIND: Final = "mirrors"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    if (registry := spec.spec.registry) is None or not context.traits.runs_images:
        return ()
    local = local_registry(spec, context.allocation)
    services = [*([LOCAL] if local else []), *(cache.service for cache in registry.caches)]
    needs = tuple(Need(Key("service", name), Condition.HEALTHY) for name in services)
    resources = (
        MirrorsResource(
            cluster.name,
            spec.spec.runtime.kind_name(cluster.name),
            node_hosts(spec, cluster.name, context.allocation),
            local.discovery if local else None,
        )
        for cluster in spec.spec.clusters
        if cluster.driver != "existing" and services
    )
    return tuple(
        Desired(Key(KIND, one.cluster), one.full_name, fingerprint(one), one, needs, in_place=True)
        for one in resources
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> ApplyResult:
    resource = desired.resource
    if not isinstance(resource, MirrorsResource):
        raise TypeError(f"{desired.key} is not a cluster's mirrors")
    cluster = ClusterResource(resource.cluster, resource.full_name, Driver.KIND)
    context.images.set_mirrors(cluster, resource.hosts, context.progress)
    kube = context.kube(resource.cluster)
    objects: tuple[ObjectRef, ...] = ()
    if resource.discovery is None:
        delete.own_objects(context.previous, resource.cluster, context)
    else:
        config_map = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "local-registry-hosting", "namespace": "kube-public"},
            "data": {"localRegistryHosting.v1": resource.discovery},
        }
        objects = kube.apply(
            [config_map], owner=context.owner, progress=context.progress, cancel=context.cancel
        )
    return ApplyResult(kube.identity(), objects=objects)


def remove(observed: Observed, context: ApplyContext) -> None:
    """Remove the registry mirrors from a cluster's nodes, so that they pull from upstream again."""
    name = observed.key.name
    cluster = ClusterResource(name, context.records()[Key("cluster", name)].name, Driver.KIND)
    context.images.set_mirrors(cluster, {}, context.progress)
    delete.own_objects(context.previous, name, context)
