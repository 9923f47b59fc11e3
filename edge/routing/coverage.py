"""Report which models and tools have a usable candidate, for `/v1/models`, readiness and `/status`.

A route is open if a request without a session would find a candidate. Candidates that serve only bound
sessions do not count.
"""

from collections.abc import Collection, Container

from edge.routing.eligibility import open_to_new, resident
from edge.routing.select import ANYWHERE, SelectionPolicy
from edge.routing.snapshot import Capability, Route, Snapshot
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import MAX_CANDIDATES
from grid.contract.status import Coverage, Covered


def is_open(route: Route, policy: SelectionPolicy = ANYWHERE) -> bool:
    """Return whether the route has a candidate that admits new work."""
    if policy.sites is None:
        return bool(route.choices.equals)
    return bool(open_to_new(resident(route.candidates, policy.sites)))


def routable(
    snapshot: Snapshot,
    allowed: Container[str] | None = None,
    policy: SelectionPolicy = ANYWHERE,
    kind: str = INFERENCE_MODEL,
) -> tuple[str, ...]:
    """Return the sorted names of the models, or tools, that have a candidate for new requests.

    They are restricted to *allowed* unless that is None.
    """
    names = (
        route.name
        for route in snapshot.routes.values()
        if route.kind == kind and (allowed is None or route.name in allowed) and is_open(route, policy)
    )
    return tuple(sorted(names))


def coverage(
    snapshot: Snapshot | None, required: Collection[Capability], policy: SelectionPolicy = ANYWHERE
) -> Coverage:
    """Count a snapshot's routes, those that take new requests, and the *required* ones that do not."""
    if snapshot is None:
        return Coverage(routes=0, open=0, missing=len(required))
    usable = {key for key, route in snapshot.routes.items() if is_open(route, policy)}
    missing = sum(capability not in usable for capability in required)
    return Coverage(routes=len(snapshot.routes), open=len(usable), missing=missing)


def coverage_by_model(snapshot: Snapshot, policy: SelectionPolicy = ANYWHERE) -> tuple[Covered, ...]:
    """Count each model's or tool's candidates, in total and open to new requests, for `/status`.

    The entries are in overlay order. Beyond MAX_CANDIDATES routes the list is cut off, and routes that have a
    candidate without a configured cluster are moved to the front so that they stay in it.
    """
    routes = list(snapshot.routes.values())
    # The status page holds only so many routes. Those that lack a configured cluster are kept first, because
    # the operator looks for them there.
    if len(routes) > MAX_CANDIDATES:
        routes = sorted(routes, key=lambda route: not route.unconfigured)[:MAX_CANDIDATES]
    return tuple(
        Covered(
            kind=route.kind,
            name=route.name,
            candidates=len(route.candidates),
            open=len(open_to_new(resident(route.candidates, policy.sites))),
        )
        for route in routes
    )


def is_covered(found: Coverage) -> bool:
    """Return whether all required routes, and at least one route, can take new requests."""
    return found.missing == 0 and found.open > 0
