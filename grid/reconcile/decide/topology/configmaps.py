"""Decide the writes, deletions and status of topology ConfigMaps."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from msgspec import UNSET

from grid.contract.names import OVERLAY_PREFIX, label_value
from grid.contract.topology import TOPOLOGY_KEY, TOPOLOGY_V1ALPHA1, Topology, fit_topology
from grid.crd.network import GridNetwork
from grid.reconcile.actions import RemoveOverlay, WriteTopology
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey
from grid.reconcile.decide.overlays import OverlayResult
from grid.reconcile.decide.sharing import SharedCandidates
from grid.reconcile.decide.topology.clusters import RENDER_FAILED, TopologyDraft, consumer_clusters
from grid.reconcile.decide.topology.peers import trusted_peers
from grid.reconcile.decide.topology.routes import provider_routes
from grid.reconcile.decide.topology.workload_config import CONFIG_KEY, workload_config
from grid.reconcile.observed_state import ObservedState
from praxis_frozen import Frozen

_OBJECT_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?")
_PROBLEMS_SHOWN = 5


class TopologyTarget(Frozen):
    """A gateway and the (namespace, name) of its topology ConfigMap."""

    network: str
    gateway: str
    configmap: tuple[str, str]


@dataclass(slots=True)
class NetworkTopologies:
    """Collects one network's topology ConfigMap writes and `consumerConfigStatus` entries."""

    context: NetworkContext
    writes: list[WriteTopology] = field(default_factory=list)
    statuses: list[dict[str, Any]] = field(default_factory=list)

    def publish(self, target: TopologyTarget, draft: TopologyDraft, extra: Mapping[str, str]) -> None:
        """Queue a write of a gateway's topology ConfigMap if it differs, and record its status.

        It gets the valid entries of *draft* and the *extra* keys, and the status lists the problems.
        """
        observed, problems = self.context.observed, draft.problems
        if why := _unwritable(target, observed):
            self.report(target, "Error", "ConsumerConfigError", why)
            return
        clusters = tuple(draft.clusters[name] for name in sorted(draft.clusters))
        topology = Topology(
            TOPOLOGY_V1ALPHA1,
            target.network,
            target.gateway,
            clusters,
            tuple(draft.routes),
            draft.grid_id or UNSET,
            draft.peers or UNSET,
            draft.callers or UNSET,
        )
        text, packed, dropped = fit_topology(topology)
        if dropped:
            problems = [(RENDER_FAILED, f"{dropped} routes dropped: a ConfigMap holds 1 MiB"), *problems]
        data = {TOPOLOGY_KEY: text, **extra}
        stored = observed.topologies.get(target.configmap)
        # Only the operator's own keys are compared. Server-side apply keeps a key that someone else added, so
        # comparing for equality would cause a write in every reconcile.
        if stored is None or not stored.data.items() >= data.items():
            owner = (target.network, self.context.network.metadata.uid)
            self.writes.append(WriteTopology(*target.configmap, target.gateway, owner, data))
            if error := observed.write_errors.get(target.configmap):
                problems = [("ConsumerConfigApplyFailed", error), *problems]
        if problems:
            message = "; ".join(why for _, why in problems[:_PROBLEMS_SHOWN])
            self.report(target, "Error", problems[0][0], message)
        else:
            self.report(target, "Rendered", "RoutesPacked" if packed else "")

    def report(self, target: TopologyTarget, phase: str, reason: str = "", message: str = "") -> None:
        status = {
            "gatewayName": target.gateway,
            "namespace": target.configmap[0],
            "configMapName": target.configmap[1],
            "phase": phase,
            "reason": reason,
            "message": message,
            "observedGeneration": self.context.network.metadata.generation,
        }
        self.statuses.append(status)


def render_topologies(
    context: NetworkContext,
    admissions: Mapping[ProviderKey, ProviderAdmission],
    overlays: Sequence[OverlayResult],
    shared: SharedCandidates,
) -> NetworkTopologies:
    """Render the topology of every gateway of a network that asks for one."""
    topologies, network = NetworkTopologies(context), context.network.metadata.name
    for result in overlays:
        ref = result.gateway.ref
        if (config := ref.consumer_config) is None:
            continue
        target = TopologyTarget(network, ref.name, (ref.namespace, config.config_map_name))
        if not config.enabled:
            topologies.report(target, "Disabled", "ConsumerConfigDisabled")
            continue
        stored = context.observed.topologies.get(target.configmap)
        draft = consumer_clusters(context, result, config, stored.clusters if stored else {})
        is_workload = ref.profile == "workload"
        extra = {CONFIG_KEY: workload_config(result.gateway.target, config)} if is_workload else {}
        topologies.publish(target, draft, extra)
    if provider := _provider_target(context.network):
        draft = provider_routes(context, admissions, provider.configmap[0], shared)
        draft.grid_id = context.network.grid_id if _is_scoped(provider, context.observed) else ""
        draft.peers = tuple(trusted_peers(context))
        topologies.publish(provider, draft, {})
    return topologies


def _is_scoped(target: TopologyTarget, observed: ObservedState) -> bool:
    """Return whether a provider gateway's routes must be restricted to their network's grid id.

    They are restricted if the network gossips or there are other networks. A single network without gossip
    may use several ids. Once restricted, the routes stay so after the other networks are deleted, because
    those networks' edges may keep their overlays.
    """
    stored = observed.topologies.get(target.configmap)
    has_others = len(observed.networks) > 1 or any(
        name.startswith("GridNetwork ") for name in observed.unreadable
    )
    return has_others or observed.has_mesh(target.network) or (stored is not None and stored.has_grid_id)


def orphaned_topologies(observed: ObservedState) -> Iterator[RemoveOverlay]:
    """Yield deletions for the topology ConfigMaps that no gateway uses.

    Those of networks that failed to parse are kept.
    """
    in_use = {target.configmap for target in _targets(observed)}
    unreadable = {label_value(name.removeprefix("GridNetwork ")) for name in observed.unreadable}
    for configmap, stored in observed.topologies.items():
        if configmap not in in_use and stored.network not in unreadable:
            yield RemoveOverlay(*configmap)


def _provider_target(network: GridNetwork) -> TopologyTarget | None:
    ref, name = network.spec.provider_gateway, network.metadata.name
    if ref is None:
        return None
    return TopologyTarget(name, ref.name, (ref.namespace, ref.config_map_name or f"grid-routes-{name}"))


def _targets(observed: ObservedState) -> Iterator[TopologyTarget]:
    for network in observed.networks:
        for ref in network.spec.gateway_refs:
            if (config := ref.consumer_config) and config.enabled:
                yield TopologyTarget(network.metadata.name, ref.name, (ref.namespace, config.config_map_name))
        if provider := _provider_target(network):
            yield provider


def _unwritable(target: TopologyTarget, observed: ObservedState) -> str:
    """Return why a gateway's topology ConfigMap cannot be written, or "" if it can.

    If several gateways want the same ConfigMap, its current user keeps it.
    """
    namespace, name = target.configmap
    if not all(map(_OBJECT_NAME.fullmatch, target.configmap)) or name.startswith(OVERLAY_PREFIX):
        return f"namespace and configMapName must be Kubernetes names that do not begin with {OVERLAY_PREFIX}"
    if namespace in observed.forbidden_namespaces:
        return f"ConfigMaps of {namespace} cannot be read ({observed.forbidden_namespaces[namespace]})"
    stored = observed.topologies.get(target.configmap)
    current = (stored.network, stored.gateway) if stored else None
    users = [each for each in _targets(observed) if each.configmap == target.configmap]
    owner = min(users, key=lambda each: (label_value(each.network), label_value(each.gateway)) != current)
    if owner != target or users.count(target) > 1:
        return f"ConfigMap {name} is used by gateway {owner.gateway} of {owner.network}; set configMapName"
    return ""
