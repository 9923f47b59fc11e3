"""The resource kind for the routes and DNS zones that connect clusters with the same `flatNetwork`.

They let each cluster's pods reach the pods and Services of the others directly.
"""

from ipaddress import IPv4Network
from typing import Final

from forge.errors import UsageError
from forge.plan.clusters.kind_config import has_custom_cni
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyResult, LabAdapters, PlanContext
from forge.plan.network.flat_network import ranges_of
from forge.plan.resources import FlatMember, RoutesResource
from forge.plan.values import Change, Desired, Key, Need, Observed, Phase
from forge.spec.fields import DEFAULT_ZONE
from forge.spec.model import Cluster, Environment
from forge.stack.coredns import await_coredns, edit_corefile, read_corefile
from forge.stack.corefile import flat_zones, with_flat_zones

KIND: Final = "routes"
_DNS_INDEX: Final = 10
"""The index of the DNS Service's address in the Service range, as kubeadm assigns it."""


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the desired routes and DNS zones for each cluster that sets `flatNetwork`.

    Raises UsageError FG0821 if a cluster sets it on the embedded runtime.
    """
    members = [cluster for cluster in spec.spec.clusters if cluster.flat_network]
    if members and context.traits.uses_loopback:
        raise UsageError(
            "FG0821",
            "the embedded runtime does not support flatNetwork",
            why=f"it is set on {', '.join(c.name for c in members)}",
            hint="use --runtime docker, or remove flatNetwork",
            changed=False,
        )
    members.sort(key=lambda cluster: cluster.name)
    return tuple(
        _desired(own, [c for c in members if c.flat_network == own.flat_network], spec, context)
        for own in members
    )


def _desired(own: Cluster, members: list[Cluster], spec: Environment, context: PlanContext) -> Desired:
    def member(cluster: Cluster) -> FlatMember:
        ranges = ranges_of(cluster, context.allocation.ranges)
        return FlatMember(cluster.name, ranges["podSubnet"], ranges["serviceSubnet"])

    resource = RoutesResource(
        own=member(own),
        peers=tuple(member(cluster) for cluster in members if cluster is not own),
        subnet=str(context.allocation.subnet),
        zone=(spec.spec.network and spec.spec.network.dns_zone) or DEFAULT_ZONE,
        has_cni=not has_custom_cni(own),
    )
    clusters = tuple(Key("cluster", cluster.name) for cluster in members)
    return Desired(
        key=Key(KIND, own.name),
        name=str(own.flat_network),
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=tuple(map(Need, clusters)),
        in_place=True,
        follows=clusters,
        # A node that restarts has lost its routes, and may have another address.
        always_runs=True,
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> ApplyResult:
    resource = _resource_of(desired)
    context.clusters.set_routes(resource.own.name, resource)
    kube, zones = context.kube(resource.own.name), _zones(resource)
    is_edited = edit_corefile(lambda text: with_flat_zones(text, zones), kube, context.tools.now())
    if resource.has_cni and (is_edited or observed is None or observed.phase is Phase.BROKEN):
        await_coredns(kube, context.cancel, context.progress)
    return ApplyResult(kube.identity())


def find_drift(desired: Desired, lab: LabAdapters) -> str:
    resource = _resource_of(desired)
    if drift := lab.clusters.route_drift(resource):
        return drift
    corefile = read_corefile(lab.kube(resource.own.name))
    is_intact = corefile is None or with_flat_zones(corefile, _zones(resource)) == corefile
    return "" if is_intact else "its zones in the Corefile were changed"


def remove(observed: Observed, context: ApplyContext) -> None:
    context.clusters.set_routes(observed.key.name, None)
    edit_corefile(
        lambda text: with_flat_zones(text, ""), context.kube(observed.key.name), context.tools.now()
    )


def _zones(resource: RoutesResource) -> str:
    servers = {f"{p.name}.{resource.zone}": str(IPv4Network(p.services)[_DNS_INDEX]) for p in resource.peers}
    return flat_zones(f"{resource.own.name}.{resource.zone}", servers)


def _resource_of(desired: Desired) -> RoutesResource:
    if not isinstance(desired.resource, RoutesResource):
        raise TypeError(f"{desired.key} is not a cluster's routes")
    return desired.resource
