"""Decide which actions bring the cluster in line with the observed state.

    sites -> providers -> admission -> overlays -> topologies -> statuses

The result depends only on the arguments, never on which event triggered the reconcile. Once its actions are
applied, deciding again yields none.
"""

from collections.abc import Mapping
from dataclasses import field

from grid.mesh.model import ProviderCapacity
from grid.mesh.spend_codec import SpendGossip
from grid.reconcile.actions import Action
from grid.reconcile.decide.admission import admit_providers
from grid.reconcile.decide.bounds import unserved_warnings
from grid.reconcile.decide.discovery import site_removals, site_writes
from grid.reconcile.decide.gateways import GatewayKey, OverlayState
from grid.reconcile.decide.networks import network_context
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey
from grid.reconcile.decide.overlays import OverlayResult, orphaned_overlays, render_overlays
from grid.reconcile.decide.providers import evaluate_providers
from grid.reconcile.decide.sharing import (
    shared_candidates,
    sharing_warnings,
)
from grid.reconcile.decide.sites import evaluate_sites
from grid.reconcile.decide.spend import NetworkSpend
from grid.reconcile.decide.statuses.network import network_status, summarise
from grid.reconcile.decide.statuses.provider import provider_statuses
from grid.reconcile.decide.statuses.site import SiteStatusCache, site_statuses
from grid.reconcile.decide.topology.configmaps import orphaned_topologies, render_topologies
from grid.reconcile.observed_state import ObservedState
from praxis_frozen import Frozen


class ReconcileState(Frozen):
    """State carried from one reconcile to the next. A new leader starts with an empty one.

    configmaps: the (namespace, name) of each overlay in `overlays`.
    spend: the tenants' spend by (network, grid ID). It outlasts an API outage, and a GridNetwork that is
        deleted and recreated.
    """

    providers: Mapping[ProviderKey, ProviderAdmission] = field(default_factory=dict)
    overlays: Mapping[GatewayKey, OverlayState] = field(default_factory=dict)
    configmaps: frozenset[tuple[str, str]] = frozenset()
    site_statuses: SiteStatusCache = field(default_factory=dict)
    spend: Mapping[tuple[str, str], NetworkSpend] = field(default_factory=dict)


class Decision(Frozen):
    """The result of one reconcile.

    actions: the writes to apply, in order.
    memory: the state for the next reconcile.
    published: the local providers to gossip.
    outcomes: each network's overlay results, for `explain`, metrics and /status.
    spend: the spend to gossip, by network.
    """

    actions: tuple[Action, ...]
    memory: ReconcileState
    published: tuple[ProviderCapacity, ...]
    outcomes: Mapping[str, tuple[OverlayResult, ...]]
    spend: Mapping[str, SpendGossip] = field(default_factory=dict)


def decide(observed: ObservedState, previous: ReconcileState, now: float) -> Decision:
    """Return the Kubernetes writes and the gossip that one reconcile of the *observed* state calls for.

    It does no I/O. *now* is monotonic Unix seconds.
    """
    wall_time = now + observed.clock_offset_s
    sites = evaluate_sites(observed)
    providers = evaluate_providers(observed)
    local = [capacity for provider in providers for capacity in provider.capacities]
    shared = shared_candidates(local)

    actions: list[Action] = []
    admissions: dict[ProviderKey, ProviderAdmission] = {}
    outcomes: dict[str, tuple[OverlayResult, ...]] = {}
    spend, gossip = dict(previous.spend), dict[str, SpendGossip]()
    for network in observed.networks:
        key = (network.metadata.name, network.grid_id)
        context = network_context(network, observed, sites, local, previous.overlays, now, spend.get(key))
        if context.spend.ledger is not None:
            spend[key], gossip[network.metadata.name] = context.spend, context.spend.gossip
        admitted = admit_providers(context, previous.providers, now)
        overlays = render_overlays(context, admitted, wall_time)
        actions += [overlay.write for overlay in overlays if overlay.write]
        topologies = render_topologies(context, admitted, overlays, shared)
        actions += topologies.writes
        actions += network_status(network, overlays, summarise(context, topologies.statuses), wall_time)
        admissions |= admitted
        outcomes[network.metadata.name] = overlays

    # Writes to a GridSite's spec require the resourceVersion that was observed. They must precede the status
    # write, which changes that version.
    actions += site_writes(observed)
    actions += site_removals(observed, now)
    site_actions, site_cache = site_statuses(observed, sites, local, previous.site_statuses, wall_time)
    actions += site_actions
    results = [overlay for overlays in outcomes.values() for overlay in overlays]
    warnings = sharing_warnings(shared) | unserved_warnings(results, observed.site)
    actions += provider_statuses(providers, admissions, warnings, wall_time)

    configmaps = frozenset(result.gateway.configmap for result in results)
    actions += orphaned_overlays(observed, configmaps)
    actions += orphaned_topologies(observed)

    overlay_states = {result.gateway.key: result.overlay_state for result in results}
    state = ReconcileState(admissions, overlay_states, configmaps, site_cache, spend)
    published = tuple(capacity for capacity in local if capacity.site == observed.site)
    return Decision(tuple(actions), state, published, outcomes, gossip)
