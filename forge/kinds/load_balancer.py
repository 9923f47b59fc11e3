"""The per-cluster load balancer that assigns addresses to LoadBalancer Services.

KIND clusters get MetalLB from a pinned manifest; embedded clusters implement the same objects natively.
Without `network.loadBalancer`, a KIND cluster relies on its stacks (`url` and `metallb-auto-pool` steps),
while an embedded one still gets its pool.
"""

from typing import Final

from forge import delete
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyResult, PlanContext
from forge.plan.resources import BalancerResource, PinnedFile
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.model import Cluster, Environment, PinnedManifest

KIND: Final = "balancer"

METALLB: Final = PinnedFile(
    url="https://raw.githubusercontent.com/metallb/metallb/v0.14.9/config/manifests/metallb-native.yaml",
    sha256="951065e85692aa106f1bb5d5a487d9306154923a794ab1d82122881cbaf588e4",
)
"""The default MetalLB manifest."""


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    found = (_resource(cluster, spec, context) for cluster in spec.spec.clusters)
    return tuple(_desired(resource) for resource in found if resource is not None)


def _resource(cluster: Cluster, spec: Environment, context: PlanContext) -> BalancerResource | None:
    """Return the load balancer that Forge installs in a cluster, or None if it installs none.

    Forge installs none in an existing cluster, in one without an address pool, with `type: none`, or in a
    KIND cluster when `network.loadBalancer` is not set.
    """
    ranges = context.allocation.pools.get(cluster.name)
    balancer = spec.spec.network.load_balancer if spec.spec.network is not None else None
    if not ranges or cluster.driver == "existing" or (balancer is not None and balancer.type == "none"):
        return None
    pool, more = ranges[0], ranges[1:]  # stored fingerprints hash them apart
    if context.traits.has_load_balancer:
        return BalancerResource(cluster.name, pool, more_pools=more)
    if balancer is None:
        return None
    return BalancerResource(cluster.name, pool, _manifest(balancer.manifest, context), more)


def _manifest(given: PinnedManifest | None, context: PlanContext) -> PinnedFile:
    if given is None:
        return METALLB
    if given.path is None:
        return PinnedFile(url=given.url, sha256=given.sha256)
    path = f"{context.root}/{given.path}" if context.files is None else str(context.files.path(given.path))
    return PinnedFile(path=path, sha256=given.sha256)


def _desired(resource: BalancerResource) -> Desired:
    return Desired(
        key=Key(KIND, resource.cluster),
        name="metallb",
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=(Need(Key("cluster", resource.cluster)),),
        in_place=True,
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> ApplyResult:
    resource = desired.resource
    if not isinstance(resource, BalancerResource):
        raise TypeError(f"{desired.key} is not a load balancer")
    kube = context.kube(resource.cluster)
    objects = context.balancers.install(resource, context.owner, kube, context.progress, context.cancel)
    return ApplyResult(kube.identity(), objects=objects)


def remove(observed: Observed, context: ApplyContext) -> None:
    """Delete the address pool and its advertisement.

    MetalLB stays, since Services may still hold addresses.
    """
    delete.own_objects(context.previous, observed.key.name, context)
