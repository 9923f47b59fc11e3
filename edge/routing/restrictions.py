"""Derive the snapshot that one tenant routes by: the candidates that it may use, plus the logical models.

Selection, failover, stored responses and model listings all read the derived snapshot, so none of them can
reach an excluded candidate.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from edge.routing.decision import Reason
from edge.routing.eligibility import Candidates
from edge.routing.snapshot import Capability, Route, Snapshot, build_route
from grid.contract.names import INFERENCE_MODEL, entry_name
from grid.contract.overlay import TIER_ORDER, Candidate, Tier
from praxis_frozen import Frozen

type Regions = frozenset[str] | None
"""The allowed regions, or None for any. A candidate without a region is in none of them."""


class RouteClass(Frozen):
    """Where a tenant or a logical model may be served. `max_tier` is the farthest allowed locality tier."""

    regions: Regions = None
    sites: frozenset[str] | None = None
    max_tier: Tier = Tier.UNKNOWN
    external_egress: bool = True
    barred_clusters: frozenset[str] = frozenset()

    def allows(self, candidate: Candidate) -> bool:
        external = candidate.may_be_external
        # An operator that does not mark an API gives it the region of its site.
        region = "" if external and candidate.external is None else candidate.region
        tier = Tier.UNKNOWN if candidate.external or candidate.tier is None else candidate.tier
        return (
            (self.external_egress or not external)
            and candidate.cluster not in self.barred_clusters
            and (self.regions is None or region in self.regions)
            and (self.sites is None or candidate.site in self.sites)
            and TIER_ORDER[tier] <= TIER_ORDER[self.max_tier]
        )


class LogicalModel(Frozen):
    """A model name that stands for the real `models`, in order of preference.

    `route_class` limits where they may be served.
    """

    models: tuple[str, ...]
    route_class: RouteClass = field(default_factory=RouteClass)


@dataclass(slots=True)
class Restrictions:
    """The tenants' restrictions and the logical models, with the snapshots derived from the current one.

    default: the restrictions of the tenants that are not in `tenants`; None if they have none.
    people: those of the people behind a key who have an entry, narrowed by those of their key.
    """

    tenants: Mapping[str, RouteClass]
    default: RouteClass | None
    logical_models: Mapping[str, LogicalModel]
    people: Mapping[str, RouteClass] = field(default_factory=dict)
    _source: Snapshot | None = None
    _derived: dict[int, Snapshot] = field(default_factory=dict)

    def snapshot_for(
        self, snapshot: Snapshot, tenant: str | None, model: str | None, key_tenant: str | None = None
    ) -> Snapshot:
        """Return the routing snapshot for a request, with the logical models and only the allowed candidates.

        Returns *snapshot* itself if the tenant has no restrictions and *model* is a real model. With None for
        *model*, as for a model listing, the logical models are included. *key_tenant* is the tenant of the
        key, if *tenant* is one of the people behind it.
        """
        if key_tenant is not None and tenant in self.people:
            allowed: RouteClass | None = self.people[tenant or ""]
        else:
            name = entry_name(self.tenants, key_tenant or tenant or "")
            allowed = self.default if name is None else self.tenants[name]
        if allowed is None and model is not None and model not in self.logical_models:
            return snapshot
        if self._source is not snapshot:
            self._source, self._derived = snapshot, {}
        key = id(allowed)  # tenants with equal restrictions share one object, and hashing it would be slower
        if key not in self._derived:
            self._derived[key] = restrict(snapshot, allowed, self.logical_models)
        return self._derived[key]


def restrict(
    snapshot: Snapshot, allowed: RouteClass | None, logical_models: Mapping[str, LogicalModel]
) -> Snapshot:
    """Add a route for each logical model, and drop the candidates that are not *allowed*."""
    routes = dict(snapshot.routes)
    for name, logical in logical_models.items():
        routes[INFERENCE_MODEL, name] = _logical_route(snapshot.routes, name, logical)
    if allowed is not None:
        routes = {capability: _narrow(route, allowed) for capability, route in routes.items()}
    return replace(snapshot, routes=routes, is_derived=True)


def _logical_route(routes: Mapping[Capability, Route], name: str, logical: LogicalModel) -> Route:
    found = [routes[key] for model in logical.models if (key := (INFERENCE_MODEL, model)) in routes]
    candidates = tuple(candidate for route in found for candidate in route.candidates)
    tiered = all(route.tiered for route in found)
    whole = replace(build_route(INFERENCE_MODEL, name, candidates, tiered=tiered), if_empty=Reason.CLOSED)
    return _narrow(whole, logical.route_class)


def _narrow(route: Route, allowed: RouteClass) -> Route:
    kept: Candidates = tuple(filter(allowed.allows, route.candidates))
    if len(kept) == len(route.candidates):
        return route
    narrowed = build_route(route.kind, route.name, kept, tiered=route.tiered)
    return replace(narrowed, if_empty=Reason.NOT_RESIDENT)
