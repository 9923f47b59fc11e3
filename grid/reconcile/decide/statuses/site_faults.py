"""GridSite conditions that exist only while false, and say why a site's models get no traffic."""

from grid.crd.conditions import ConditionUpdate
from grid.mesh.model import Drain
from grid.reconcile.decide.statuses.reporting import join_names
from grid.reconcile.observed_state import CONNECTION_ERRORS, ObservedState, TlsResult
from grid.scoring.health import ProviderPhase


def site_faults(observed: ObservedState) -> dict[str, tuple[ConditionUpdate, ...]]:
    """Return, by site name, the False status conditions that explain why a site's models get no traffic.

    Another site gets `ProvidersHealthy` if it gossips an unhealthy provider that is not drained. The local
    site gets `GatewayReachable` if the operator cannot connect to the site's own provider gateway.
    """
    unhealthy: dict[str, set[str]] = {}
    for capacity in observed.capacities:
        is_unhealthy = capacity.phase in (ProviderPhase.UNAVAILABLE, ProviderPhase.DEGRADED)
        if is_unhealthy and capacity.drain is Drain.NONE:
            unhealthy.setdefault(capacity.site, set()).update(
                capacity.models, capacity.tools, capacity.agents
            )
    faults: dict[str, tuple[ConditionUpdate, ...]] = {}
    for site, names in unhealthy.items():
        why = (
            f"a server of {join_names(sorted(names))} fails its health checks there, or has invalid settings"
        )
        faults[site] = (
            ConditionUpdate("ProvidersHealthy", holds=False, reason="HealthCheckFailed", message=why),
        )
    faults[observed.site] = _own_gateway(observed)
    return faults


def _own_gateway(observed: ObservedState) -> tuple[ConditionUpdate, ...]:
    site = observed.site_named(observed.site)
    probe = observed.site_probes.get(observed.site)
    if site is None or site.endpoint is None or probe is None:
        return ()
    if probe.health.phase is not ProviderPhase.UNAVAILABLE or probe.found not in CONNECTION_ERRORS:
        return ()
    # Many load balancers drop their own cluster's packets, which harms only a gateway inside it.
    if probe.found is TlsResult.CONNECT_TIMEOUT and not _has_local_consumer(observed):
        return ()
    address = observed.local_gateway or site.endpoint.address
    why = f"this site cannot reach its own provider gateway at {address}"
    if not observed.local_gateway and not probe.ever_connected:
        why += "; if that runs behind NAT, set the operator's GRID_GATEWAY_LOCAL to its local address"
    return (ConditionUpdate("GatewayReachable", holds=False, reason=probe.found, message=why),)


def _has_local_consumer(observed: ObservedState) -> bool:
    """Return whether a gateway at this site is configured to call the site's own provider gateway.

    That is assumed if the operator renders its upstream clusters and it has no `clusterEndpoints`.
    """
    for network in observed.networks:
        for ref in network.spec.gateway_refs:
            config = ref.consumer_config
            if (
                ref.local_site_name == observed.site
                and config
                and config.enabled
                and not config.cluster_endpoints
            ):
                return True
    return False
