"""Gather one network's inputs for the admission, overlay and status stages."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

from grid.crd.network import GridNetwork
from grid.crd.site import GridSite
from grid.mesh.model import ProviderCapacity
from grid.reconcile.decide import policy, retention
from grid.reconcile.decide.gateways import Gateway, GatewayKey, OverlayState, resolve_gateways, restore_state
from grid.reconcile.decide.offers import AdmissionRules
from grid.reconcile.decide.sites import SiteState
from grid.reconcile.decide.spend import NetworkSpend, network_spend
from grid.reconcile.observed_state import ObservedState, StoredOverlay
from grid.scoring.rank import RankingPolicy
from praxis_frozen import Frozen


class NetworkContext(Frozen):
    """A network's sites, providers, gateways and policy for one reconcile.

    Attributes:
        sites: The GridSites of this network, by name.
        site_states: The state of every GridSite, in any network.
        unserved: A message for each gatewayRef that gets no overlay.
        stored: The overlay ConfigMaps by (namespace, name).
        grace: True during the operator's start-up grace period.
        awaited: The sites whose candidates from before a restart were still unconfirmed when this reconcile
            began.
    """

    observed: ObservedState
    network: GridNetwork
    sites: Mapping[str, GridSite]
    site_states: Mapping[str, SiteState]
    local: Sequence[ProviderCapacity]
    remote: Sequence[ProviderCapacity]
    gateways: tuple[Gateway, ...]
    unserved: tuple[str, ...]
    overlay_states: Mapping[GatewayKey, OverlayState]
    stored: Mapping[tuple[str, str], StoredOverlay]
    rules: AdmissionRules
    ranking: RankingPolicy
    grace: bool
    awaited: set[str]
    spend: NetworkSpend


def network_context(
    network: GridNetwork,
    observed: ObservedState,
    site_states: Mapping[str, SiteState],
    local: Sequence[ProviderCapacity],
    previous: Mapping[GatewayKey, OverlayState],
    now: float,
    spent: NetworkSpend | None = None,
) -> NetworkContext:
    """Build a network's context. Gateways that are not in *previous* resume from their ConfigMaps."""
    name = network.metadata.name
    sites = {site.metadata.name: site for site in observed.sites_of(name)}
    stored = {(each.namespace, each.name): each for each in observed.stored}
    gateways, unserved = resolve_gateways(network, sites, observed)
    spend = network_spend(network, observed, spent, now)
    if spend.exhausted:
        resets = spend.resets()
        gateways = tuple(
            replace(
                each, target=replace(each.target, exhausted_tenants=spend.exhausted, budget_resets=resets)
            )
            for each in gateways
        )
    rules, ranking = policy.rules(network), policy.preference(network)
    grace = not observed.settled and now < observed.started_at + policy.startup_grace_s(network)
    states: dict[GatewayKey, OverlayState] = {}
    awaited: set[str] = set()
    for gateway in gateways:
        state = previous.get(gateway.key) or restore_state(gateway, stored.get(gateway.configmap))
        if state.overlay is not None and state.overlay.site != gateway.target.site:
            # Its candidates passed the access policies for another site.
            state = OverlayState(last_revision=state.overlay.revision or 0)
        if state.retained.candidates:
            awaited.update(candidate.site for candidate in state.retained.candidates)
            retained = retention.update(state.retained, observed, name, local, rules.ttl_s, now)
            state = replace(state, retained=retained)
        states[gateway.key] = state
    return NetworkContext(
        observed=observed,
        network=network,
        sites=sites,
        site_states=site_states,
        local=[each for each in local if each.network == name],
        remote=[each for each in observed.capacities if each.site != observed.site and each.network == name],
        gateways=gateways,
        unserved=unserved,
        overlay_states=states,
        stored=stored,
        rules=rules,
        # Scores are incomplete during the grace period, so keep the stored order.
        ranking=replace(ranking, dead_band=math.inf) if grace else ranking,
        grace=grace,
        awaited=awaited,
        spend=spend,
    )
