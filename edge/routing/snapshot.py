"""The routing snapshot: an immutable index of an overlay by (kind, name).

A reload builds it off the request path and swaps one reference, which each request reads once. Everything
independent of the request is precomputed.

Candidates without a configured cluster are skipped and counted. They never reject an update, since one
unknown site must not freeze the routes to all others. A cluster that points at a different site than the
candidate's counts as not configured: the overlay and the topology are separate files, and either may lag.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, replace

from edge.routing.decision import Reason
from edge.routing.eligibility import Candidates, Choices, choices
from grid.contract.overlay import FULL_PERCENT, TIER_ORDER, Candidate, Overlay

type Capability = tuple[str, str]
"""The key of a route: its kind, such as a model or a tool, and its name, as the overlay spells them."""


@dataclass(frozen=True, slots=True)
class Route:
    """The candidates for one model or tool.

    candidates: those with a configured cluster, best first; may be empty.
    tiered: True if every candidate has a locality tier. Otherwise rank alone decides and affinity is off.
    choices: the precomputed selection results for a first attempt with no site restriction.
    unconfigured: the number of candidates skipped for lack of a cluster.
    ramping: True if a recovered candidate is ramping up, so that the choice varies per request.
    if_empty: the reason for refusing when there is no candidate at all.
    """

    kind: str
    name: str
    candidates: Candidates
    tiered: bool
    choices: Choices
    unconfigured: int = 0
    ramping: bool = False
    if_empty: Reason = Reason.UNCONFIGURED


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A routing overlay, indexed into a route for each model or tool.

    `accepted_at` is Unix seconds. `unconfigured` counts the candidates that were skipped for lack of a
    cluster.

    prior_age_s: how old the process's first overlay already was when accepted; counts towards expiry.
    is_derived: True for a copy made for some requests only: with a tenant's restrictions and the logical
        models, or with only the free candidates once a budget is used up.
    """

    overlay: Overlay
    accepted_at: float
    routes: Mapping[Capability, Route]
    unconfigured: int
    prior_age_s: float = 0.0
    is_derived: bool = False


def index(
    overlay: Overlay, clusters: Container[str], accepted_at: float, sites: Mapping[str, str] | None = None
) -> Snapshot:
    """Build the routing snapshot of *overlay*, for a gateway that has the named *clusters*.

    *sites* maps each cluster to the site that it leads to, if that is known.
    """
    offered: defaultdict[Capability, list[Candidate]] = defaultdict(list)
    for candidate in overlay.candidates:
        offered[candidate.kind, candidate.name].append(candidate)
    routes = {
        capability: _route(capability, found, clusters, sites or {}) for capability, found in offered.items()
    }
    return Snapshot(overlay, accepted_at, routes, sum(route.unconfigured for route in routes.values()))


def in_order(candidates: Iterable[Candidate]) -> Candidates:
    """Sort by rank, breaking any tie by tier and stable ID."""
    return tuple(sorted(candidates, key=_sort_key))


def build_route(
    kind: str, name: str, candidates: Candidates, *, tiered: bool, unconfigured: int = 0
) -> Route:
    """Precompute the route for *candidates*, which are best first."""
    ramping = any(candidate.ramp_percent < FULL_PERCENT for candidate in candidates)
    return Route(kind, name, candidates, tiered, choices(candidates, tiered=tiered), unconfigured, ramping)


def _route(
    capability: Capability, offered: list[Candidate], clusters: Container[str], sites: Mapping[str, str]
) -> Route:
    reachable = [_with_known_cluster(each, clusters, sites) for each in offered]
    configured = in_order(
        each
        for each in reachable
        if each.cluster in clusters and sites.get(each.cluster, each.site) == each.site
    )
    tiered = all(candidate.tier is not None for candidate in offered)
    return build_route(*capability, configured, tiered=tiered, unconfigured=len(offered) - len(configured))


def _with_known_cluster(
    candidate: Candidate, clusters: Container[str], sites: Mapping[str, str]
) -> Candidate:
    """Return the candidate, switched to its `former_cluster` name if the gateway's config relies on it.

    This concerns paid APIs. The switch happens if a cluster with the former name is configured, and either
    none has the current name, or that one comes from the topology while the former one is written by hand to
    override its address.
    """
    former = candidate.former_cluster
    if not former or former not in clusters:
        return candidate
    is_overridden = candidate.cluster in sites and former not in sites
    if candidate.cluster in clusters and not is_overridden:
        return candidate
    return replace(candidate, cluster=former, listed_cluster=candidate.cluster)


def _sort_key(candidate: Candidate) -> tuple[int, int, str]:
    tier = -1 if candidate.tier is None else TIER_ORDER[candidate.tier]
    return candidate.rank, tier, candidate.stable_id
