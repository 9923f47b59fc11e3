"""Derive the snapshot that one tenant routes by: only its allowed regions, plus the logical models.

Selection, failover, stored responses and model listings all read the derived snapshot, so none of them can
reach an excluded candidate.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from edge.routing.decision import Reason
from edge.routing.gates import Candidates
from edge.routing.snapshot import Capability, Route, Snapshot, build_route
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import TIER_ORDER, Candidate, Tier

Regions = frozenset[str] | None
"""The allowed regions, or None for any. A candidate without a region is in none of them."""


@dataclass(frozen=True, slots=True)
class RouteClass:
    """Where a logical model may be served. `max_tier` is the farthest allowed locality tier."""

    regions: Regions = None
    sites: frozenset[str] | None = None
    max_tier: Tier = Tier.UNKNOWN

    def allows(self, candidate: Candidate) -> bool:
        return (
            (self.regions is None or candidate.region in self.regions)
            and (self.sites is None or candidate.site in self.sites)
            and TIER_ORDER[candidate.tier or Tier.UNKNOWN] <= TIER_ORDER[self.max_tier]
        )


@dataclass(frozen=True, slots=True)
class LogicalModel:
    """An alias for `models`, in order of preference."""

    models: tuple[str, ...]
    route_class: RouteClass = field(default_factory=RouteClass)


@dataclass(slots=True)
class Restrictions:
    """Each tenant's regions and the logical models, with the snapshots derived from the current one."""

    tenant_regions: Mapping[str, Regions]
    default_regions: Regions
    logical_models: Mapping[str, LogicalModel]
    _source: Snapshot | None = None
    _derived: dict[Regions, Snapshot] = field(default_factory=dict)

    def snapshot_for(self, snapshot: Snapshot, tenant: str | None, model: str | None) -> Snapshot:
        """Return the snapshot for a request; *snapshot* itself if no restriction can apply to it."""
        regions = self.tenant_regions.get(tenant or "", self.default_regions)
        if regions is None and model is not None and model not in self.logical_models:
            return snapshot
        if self._source is not snapshot:
            self._source, self._derived = snapshot, {}
        if regions not in self._derived:
            self._derived[regions] = restrict(snapshot, regions, self.logical_models)
        return self._derived[regions]


def restrict(snapshot: Snapshot, regions: Regions, logical_models: Mapping[str, LogicalModel]) -> Snapshot:
    """Add a route for each logical model, and drop the candidates outside *regions*."""
    routes = dict(snapshot.routes)
    for name, logical in logical_models.items():
        routes[INFERENCE_MODEL, name] = _logical_route(snapshot.routes, name, logical)
    if regions is not None:
        allowed = RouteClass(regions)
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
