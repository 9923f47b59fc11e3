"""State shared by all requests of one grid_route filter."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from edge.chain import Exchange
from edge.filters.grid_route.decision_log import DecisionFormatter
from edge.filters.grid_route.outlier_detector import OutlierDetector
from edge.filters.grid_route.queue_scheduler import QueueScheduler
from edge.filters.grid_route.shared_bindings import SharedBindings
from edge.filters.grid_route.targets import ModelTargets, RouteTarget, TargetCache, build_target
from edge.routing.attempts import RetryBudget
from edge.routing.balancing.load import Load
from edge.routing.decision import Reason
from edge.routing.freshness import AgePolicy, may_serve
from edge.routing.health.avoidance import exclusions, suspects
from edge.routing.overlay_store import OverlayStore, OverlayView
from edge.routing.placement import Placement, PlacementRules, Session, place
from edge.routing.prompts.prefix_index import PrefixIndex
from edge.routing.restrictions import Restrictions
from edge.routing.select import RouteQuery, Spread
from edge.routing.sessions.bindings import BindingOutcome, SessionBindings
from edge.routing.snapshot import Snapshot
from edge.telemetry.metrics import EdgeMetrics
from edge.wire.pool import Cluster
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import MAX_ALL_CANDIDATES, Candidate
from grid.telemetry.metrics import Cell


@dataclass(frozen=True, slots=True, repr=False)
class Balancing:
    """The settings and state of `spread: least_request`. `draw` returns a random number from 0 to 1.

    prefixes: the index of which server has which prompt prefix cached; None without `prefix_affinity`.
    prefix_scopes: by tenant, the name of the group of tenants with which it may share cached prompts.
    server_ceilings: the highest `max_concurrency` of each cluster whose models have different limits.
    """

    load: Load
    scheduler: QueueScheduler
    max_queued: int
    timeout_s: float
    prefixes: PrefixIndex | None
    prefix_min_bytes: int
    prefix_scopes: Mapping[str, str]
    draw: Callable[[], float]
    server_ceilings: dict[str, float]


@dataclass(slots=True, repr=False)
class RoutingState:
    """Routing rules, session bindings, the servers' health and cached decisions.

    hops: the clusters that are provider gateways.
    age: the limits on the overlay's age; None for static candidates.
    max_attempts, within_s: the most attempts for one request, and the seconds in which it may fail over.
    now, wall: clocks that return monotonic seconds and Unix seconds.
    rejects: True if requests are rejected while the overlay is expired.
    model_header: the header in which json_body_field repeats the model.
    shared: syncs session bindings with other gateways through the store; None if they are not shared.
    overlays: the accepted overlays; always empty with static candidates.
    turns: the round-robin counter per model.
    retried_clusters: the clusters after whose "busy" refusal a request may go elsewhere.
    moves_long_prompts: True if a prompt that is too long for a self-hosted server may go to another
        candidate.
    filters_api_headers: True if provider gateways are asked to withhold a client's headers from a paid API.
    names_routes: True if provider gateways are asked to report which backend answers.
    """

    rules: PlacementRules
    bindings: SessionBindings
    outliers: OutlierDetector
    view: OverlayView
    restrictions: Restrictions | None
    hops: frozenset[str]
    clusters: Mapping[str, Cluster]
    age: AgePolicy | None
    max_attempts: int
    within_s: float
    records: DecisionFormatter
    metrics: EdgeMetrics
    now: Callable[[], float]
    wall: Callable[[], float]
    new_id: Callable[[], str]
    rejects: bool = False
    retry_budget: RetryBudget | None = None
    model_header: bytes = b"x-model"
    retried_clusters: frozenset[str] = frozenset()
    moves_long_prompts: bool = False
    filters_api_headers: bool = False
    names_routes: bool = False
    shared: SharedBindings | None = None
    balancing: Balancing | None = None
    overlays: OverlayStore = field(default_factory=OverlayStore)
    turns: dict[str, int] = field(default_factory=dict)
    is_round_robin: bool = field(init=False)
    spreads_by_key: bool = field(init=False)
    decision_counts: dict[Reason, Cell] = field(init=False)
    binding_counts: dict[BindingOutcome, Cell] = field(init=False)
    _cache: TargetCache = field(default_factory=TargetCache)

    def __post_init__(self) -> None:
        self.is_round_robin = self.rules.policy.spread is Spread.ROUND_ROBIN
        self.spreads_by_key = self.rules.policy.spread is Spread.RENDEZVOUS
        self.decision_counts = {reason: self.metrics.decisions.cell(reason) for reason in Reason}
        self.binding_counts = {outcome: self.metrics.affinity.cell(outcome) for outcome in BindingOutcome}

    def turn(self, model: str) -> int:
        """Advance and return the model's round-robin counter.

        With one counter for all models, requests that alternate between two models would always pick the same
        servers.
        """
        if len(self.turns) > MAX_ALL_CANDIDATES:
            self.turns.clear()
        turn = self.turns[model] = self.turns.get(model, -1) + 1
        return turn

    def snapshot_for(self, exchange: Exchange, model: str) -> Snapshot | None:
        """Return the current routing snapshot, reduced to the candidates that *tenant* may use for *model*.

        Returns None if no overlay has been loaded yet.
        """
        snapshot = self.view.snapshot
        if snapshot is None or self.restrictions is None:
            return snapshot
        return self.restrictions.snapshot_for(snapshot, exchange.tenant, model, exchange.key_tenant)

    def serves(self, snapshot: Snapshot) -> bool:
        """Return whether requests may be routed by *snapshot*.

        That is false only if its overlay has expired and the configuration rejects requests then.
        """
        return not self.rejects or (self.age is not None and may_serve(snapshot, self.age, self.wall()))

    def place(self, snapshot: Snapshot, query: RouteQuery, session: Session | None, now: float) -> Placement:
        """Select a candidate, avoiding suspect or failing servers if another one is eligible.

        *now* is in monotonic seconds.
        """
        usable = not self.rejects or self.serves(snapshot)
        registry = self.outliers.registry
        if registry.troubled:
            registry.expire(self.overlays.listed_at, now)
        may_avoid = registry.troubled or query.declined or query.circuit_open
        route = snapshot.routes.get((query.kind, query.name)) if may_avoid else None
        if route is None:
            return place(snapshot, query, session, self.rules, self.bindings, now, usable=usable)
        if query.load is not None:
            query.load.suspects = suspects(route, registry)
        *stricter, loosest = exclusions(route, query, self.rules.policy, registry, now)
        for avoided in stricter:
            narrower = replace(query, tried=(*query.tried, *avoided))
            placed = place(snapshot, narrower, session, self.rules, self.bindings, now, usable=usable)
            if placed.decision.candidate is not None or placed.decision.reason is Reason.FULL:
                return placed
        widest = replace(query, tried=(*query.tried, *loosest))
        return place(snapshot, widest, session, self.rules, self.bindings, now, usable=usable)

    def cached_targets(self, snapshot: Snapshot, model: str) -> ModelTargets | None:
        """Return the model's cached routing decisions for *snapshot*, or None if full selection must run.

        The result is None if nothing is cached, if any server is suspect or failing, or if the configuration
        rejects requests once the overlay expires.
        """
        cache = self._cache
        if cache.snapshot is not snapshot or self.outliers.registry.troubled or self.rejects:
            return None
        return cache.by_model.get(model)

    def target(self, snapshot: Snapshot, candidate: Candidate) -> RouteTarget:
        """Return the cluster, headers and credential with which to forward a request to *candidate*.

        They come from the cache if possible. Raises UnsafeField if the candidate's ID must be sent to a
        provider gateway, but is not a valid header value.
        """
        cache = self._cache
        found = cache.by_id.get(candidate.stable_id) if cache.snapshot is snapshot else None
        return found or build_target(snapshot, candidate, self.hops, self.clusters, self.metrics)

    def remember(self, snapshot: Snapshot, query: RouteQuery, chosen: RouteTarget, reason: Reason) -> None:
        """Cache a first attempt's routing decision for later requests.

        Nothing is cached for MCP tools, for a snapshot narrowed to one tenant, or while any server is suspect
        or failing. A choice that varies per request, as with round robin, is not reused.
        """
        if snapshot.is_derived:
            return
        if self._cache.snapshot is not snapshot:
            self._cache = TargetCache(snapshot)
        if chosen.selected is None or self.outliers.registry.troubled or query.kind != INFERENCE_MODEL:
            return
        cache = self._cache
        cache.by_id[chosen.stable_id] = chosen
        cached_targets = cache.by_model.setdefault(query.name, ModelTargets())
        if reason is Reason.BOUND:
            cached_targets.bound[chosen.stable_id] = chosen
        elif reason is Reason.RANK and not self.is_round_robin and not self.spreads_by_key:
            cached_targets.first = None if snapshot.routes[query.kind, query.name].ramping else chosen
