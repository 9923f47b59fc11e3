"""Build the state that `grid_route` routes with, from its options, at the start and at each reload."""

import random
from functools import partial

from edge.config.limits import EGRESS
from edge.filters.context import FilterContext
from edge.filters.grid_route.decision_log import DecisionFormatter
from edge.filters.grid_route.options import Options
from edge.filters.grid_route.outlier_detector import OutlierDetector
from edge.filters.grid_route.probing import ProbeMemory
from edge.filters.grid_route.queue_scheduler import QueueScheduler
from edge.filters.grid_route.shared_bindings import BindingBacklog, SharedBindings
from edge.filters.grid_route.sources import read_secrets, server_ceilings
from edge.filters.grid_route.state import Balancing, RoutingState
from edge.filters.secret_reader import FilterConfigError
from edge.filters.shared_load import load_of
from edge.routing.attempts import RetryBudget
from edge.routing.overlay_store import OverlayStore, OverlayView
from edge.routing.placement import PlacementRules
from edge.routing.prompts.prefix_index import PrefixIndex
from edge.routing.restrictions import Restrictions
from edge.routing.select import SelectionPolicy, Spread
from edge.routing.sessions.bindings import BindingLimits, SessionBindings
from grid.contract.vendor_urls import is_vendors_api


def context_lengths(options: Options, context: FilterContext) -> dict[str, int]:
    """Return each model's context in tokens: the stated one, or else the smallest declared one."""
    lengths: dict[str, int] = {}
    for upstream in context.topology.upstreams.values() if context.topology else ():
        for model, tokens in upstream.context_windows:
            lengths[model] = min(tokens, lengths.get(model, tokens))
    return lengths | options.context_lengths


def vendor_clusters(options: Options, context: FilterContext) -> frozenset[str]:
    """Return the static candidates' clusters that an inherited egress rule bars, besides the `external` ones.

    A file without an egress rule need not say which candidates are a third party's.
    """
    if EGRESS not in context.inherited.settings:
        return frozenset()
    barred = set()
    for each in options.candidates:
        cluster = context.clusters.get(each.cluster)
        if each.external is None or (cluster is not None and is_vendors_api(cluster.url)):
            barred.add(each.cluster)
    return frozenset(barred)


def build_state(
    options: Options,
    view: OverlayView,
    overlays: OverlayStore,
    restrictions: Restrictions | None,
    context: FilterContext,
) -> RoutingState:
    """Build the routing state, keeping bindings and health across reloads. Raises FilterConfigError."""
    affinity = options.enabled_affinity
    sites = None if options.sites is None else frozenset(options.sites)
    # Grid can drain a provider to move its sessions. Nothing does that for static candidates.
    holds_outside = options.overlay_file is not None
    policy = SelectionPolicy(sites, Spread(options.spread), options.spill_to_external, holds_outside)
    limits = affinity.limits if affinity else BindingLimits()
    budget = options.retry_budget
    state, filter_id = context.state, context.filter_id
    memory = state.get_or_create(filter_id, ProbeMemory, ProbeMemory)
    outliers = OutlierDetector(
        state.health, overlays, view, memory, state.outbound, context.now, context.wall
    )
    outliers.has_other_workers = state.shared is not None
    outliers.restrictions = restrictions
    return RoutingState(
        PlacementRules(policy, read_secrets(options, context), limits),
        state.get_or_create(filter_id, SessionBindings, SessionBindings),
        outliers,
        view,
        restrictions,
        frozenset(options.provider_hop_clusters).union(
            context.topology.provider_hops() if context.topology else ()
        ),
        context.clusters,
        options.overlay_age.policy if options.overlay_file is not None else None,
        options.max_attempts,
        options.attempts_secs,
        DecisionFormatter(options.local_site, options.local_region),
        context.metrics,
        context.now,
        context.wall,
        context.new_id,
        options.overlay_file is not None and options.overlay_age.hard_expiry == "reject",
        RetryBudget(budget.percent, budget.min_retries_per_second) if budget else None,
        options.model_header.lower().encode(),
        frozenset(options.retry_when_busy),
        options.fallback_when_too_long,
        filters_api_headers=context.topology is not None,
        names_routes=options.route_headers,
        overlays=overlays,
    )


def build_balancing(options: Options, context: FilterContext) -> Balancing:
    load, queue = load_of(context), options.queue
    make_scheduler = partial(QueueScheduler, load, context.now, random.random)
    scheduler = context.state.get_or_create(context.filter_id, QueueScheduler, make_scheduler)
    prefixes = None
    if options.prefix_affinity:
        prefixes = context.state.get_or_create(context.filter_id, PrefixIndex, PrefixIndex)
    return Balancing(
        load,
        scheduler,
        queue.max_requests,
        queue.timeout_secs,
        prefixes,
        options.prefix_min_bytes,
        options.prefix_scopes,
        random.random,
        server_ceilings(options),
    )


def share_bindings(routing: RoutingState, context: FilterContext) -> SharedBindings:
    if context.store is None:
        raise FilterConfigError("needs the top-level `store`", "affinity", "shared")
    store, plan = context.store
    backlog = context.state.get_or_create(context.filter_id, BindingBacklog, BindingBacklog)
    shared = SharedBindings(store, plan, routing.rules, routing.bindings, backlog, context.now)
    plan.users.append(shared)
    plan.followers.append(shared.follow)
    return shared
