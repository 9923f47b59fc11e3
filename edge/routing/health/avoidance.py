"""Decide which candidates a request must avoid, given the health of their servers.

This is where money is protected: a client must not be able to force traffic to a paid provider. After a
failure, we pay only once a probe or another tenant confirms it, or when neither is available to check. Load
leads to paying only if the operator lets it spill.
"""

from dataclasses import dataclass

from edge.routing.eligibility import open_to_new, resident
from edge.routing.health.health_registry import HealthRegistry
from edge.routing.health.server_health import State
from edge.routing.select import RouteQuery, SelectionPolicy, has_own
from edge.routing.snapshot import Route
from grid.contract.overlay import Candidate

type StableIds = tuple[str, ...]
"""A set of a route's candidates, as stable IDs. `+` joins two sets."""


@dataclass(slots=True)
class _Troubles:
    """A route's candidates, grouped by the kind of problem that this request knows of.

    unable: The candidates whose server is failing or down.
    failing_own: The subset of `unable` that is self-hosted, and is reachable but failing.
    busy: The candidates that have recently refused requests because of their load.
    unconfirmed: The candidates, not yet tried for this request, where its tenant met an unconfirmed failure.
    unproven: The candidates that may have failed: it is unconfirmed, a probe is pending, or a circuit is
    open.
    shedding: The candidates that have declined this request, or are busy and have not been tried for it.
    """

    unable: StableIds = ()
    busy: StableIds = ()
    failing_own: StableIds = ()
    unconfirmed: StableIds = ()
    unproven: StableIds = ()
    shedding: StableIds = ()


def is_own(candidate: Candidate, route: Route) -> bool:
    """Return whether *candidate* is one of the operator's own servers, as opposed to a third party's API.

    A static candidate may be unmarked. It counts as our own if another one in its route is marked `external`.
    With least-request, an unmarked one always does: it is given `external: false` when the route is built.
    """
    if not candidate.may_be_external:
        return True
    is_unmarked = candidate.external is None and candidate.tier is None
    return is_unmarked and any(each.external for each in route.candidates)


def suspects(route: Route, registry: HealthRegistry) -> StableIds:
    """Return the candidates that get no requests until the gateway's own probe has been answered."""
    servers = registry.troubled
    troubled = [each.stable_id for each in route.candidates if each.stable_id in servers]
    return tuple([key for key in troubled if servers[key].holds_requests])


def exclusions(
    route: Route, query: RouteQuery, policy: SelectionPolicy, registry: HealthRegistry, now: float
) -> list[StableIds]:
    """Return the sets of candidates that a request avoids, in the order to try them.

    The caller tries each set, until selection finds a candidate outside it or reports that all are full.
    The sets depend on whether avoiding an own server would cost money without good reason:

    1. An own server has a trouble that is no reason to pay, and a paid provider ranks below our servers.
       Every set then blocks that provider. A failure that nothing has confirmed is such a trouble. So is
       being busy, if load may not spill and selection is not by load.
    2. Selection is by load, load may not spill, and all own servers that work are busy. They stay
       selectable, so that the request queues for them.
    3. Nothing needs protecting. Avoid all troubled servers, then fewer, then none.

    Each case starts with stricter sets, which also avoid the servers with this tenant's unconfirmed failures.
    """
    troubles = _find_troubles(route, query, registry, now)
    unable = troubles.unable
    busy = troubles.busy
    # `blocked` holds the paid providers of case 1, and is empty in the other cases.
    suspected_or_busy = _may_still_work(troubles, query, policy)
    blocked = _paid_in_place_of(suspected_or_busy, route, policy, unable)

    if blocked:
        preferred = [blocked + unable + busy, blocked + unable]
        # Finally, try our troubled servers while still avoiding the paid ones. Skip this after an open
        # circuit, so that the client gets that error.
        last_resorts = [] if query.circuit_open else [blocked]
    elif _only_load_would_pay(route, query, policy, troubles):
        # Being busy excludes no own server here: while selection sees one, it queues and does not pay.
        preferred = [unable + _third_parties_to_skip(route, query, troubles)]
        last_resorts = []
    else:
        preferred = [unable + busy, unable]
        # Finally, avoid only our servers that are up and still fail. Then avoid nothing: third parties
        # are not probed, so one that is marked unable may have recovered.
        last_resorts = [troubles.failing_own, ()]

    avoiding_unconfirmed = [each + troubles.unconfirmed for each in preferred] if troubles.unconfirmed else []
    return avoiding_unconfirmed + preferred + last_resorts


def dead_ends(
    route: Route, query: RouteQuery, policy: SelectionPolicy, registry: HealthRegistry, now: float
) -> StableIds:
    """Return the stable IDs of the candidates that a request must not try after a server has refused it.

    These are the failing and down ones, and the paid APIs to which the request may not fall back.
    """
    forbidden = exclusions(route, query, policy, registry, now)[-1]
    return forbidden + _find_troubles(route, query, registry, now).unable


def _may_still_work(troubles: _Troubles, query: RouteQuery, policy: SelectionPolicy) -> StableIds:
    """Return the troubled candidates whose problem does not justify a fallback to a paid API.

    These are the candidates whose failure is unproven. Those that shed load are included too, unless the
    operator lets load spill to paid APIs, or selection is least-request, where `_only_load_would_pay` covers
    that case.
    """
    if _is_least_request(query) or policy.spills_outside:
        return troubles.unproven
    return troubles.unproven + troubles.shedding


def _is_least_request(query: RouteQuery) -> bool:
    """Return whether candidates are chosen by load. Only least-request selection gets a view of the load."""
    return query.load is not None


def _find_troubles(route: Route, query: RouteQuery, registry: HealthRegistry, now: float) -> _Troubles:
    troubles = _Troubles()
    for candidate in route.candidates:
        key = candidate.stable_id
        state = registry.avoided_as(candidate.cluster, now)
        server = registry.troubled.get(key)
        if server is not None and state is State.SERVING:
            # A server can fail at one route, such as embeddings, and still answer chat. Its other routes keep
            # their traffic.
            if server.refuses_another_route(query.path):
                continue
            state = registry.avoided_as(key, now)
        failure = None if server is None else server.unconfirmed_failure(query.tenant, now)
        if failure is not None and failure.is_final and state is not State.DOWN:
            state = State.FAILING
        if state is State.FAILING or state is State.DOWN:
            troubles.unable += (key,)
            if state is State.FAILING and is_own(candidate, route):
                troubles.failing_own += (key,)
            continue
        if state is State.BUSY:
            troubles.busy += (key,)
        if key in query.declined or (state is State.BUSY and key not in query.tried):
            troubles.shedding += (key,)
        if key in query.circuit_open:
            troubles.unproven += (key,)
        elif key in query.tried:
            # A request is only retried if it never reached the backend, so its content did not cause this.
            continue
        elif _is_least_request(query) and server is not None and server.holds_requests:  # until the probe
            troubles.unproven += (key,)
        elif failure is not None:
            troubles.unproven += (key,)
            troubles.unconfirmed += (key,)
    return troubles


def _paid_in_place_of(
    avoided: StableIds, route: Route, policy: SelectionPolicy, unable: StableIds
) -> StableIds:
    """Return the paid APIs that would get the request only because one of our own servers is *avoided*.

    These are the third parties that rank below an own server that is not *unable* (failing or down). One that
    ranks above all own servers is the operator's first choice anyway.
    """
    if not avoided:
        return ()
    paid: StableIds = ()
    is_behind_own = False
    avoids_own = False
    for candidate in open_to_new(resident(route.candidates, policy.sites)):
        if not is_own(candidate, route):
            if is_behind_own:
                paid += (candidate.stable_id,)
        elif candidate.stable_id not in unable:
            is_behind_own = True
            avoids_own |= candidate.stable_id in avoided
    return paid if avoids_own else ()


def _third_parties_to_skip(route: Route, query: RouteQuery, troubles: _Troubles) -> StableIds:
    """Return the third-party APIs that a request avoids while our own servers are busy.

    These are the busy ones, or all of them if a server has declined the request. Selection does not see a
    server that has declined, and so might wrongly move on to a paid API.
    """
    third_parties = [each.stable_id for each in route.candidates if each.may_be_external]
    if query.declined:
        return tuple(third_parties)
    return tuple([each for each in third_parties if each in troubles.busy])


def _only_load_would_pay(
    route: Route, query: RouteQuery, policy: SelectionPolicy, troubles: _Troubles
) -> bool:
    """Return whether a request must wait for our own busy servers, instead of going to a paid API.

    That is so only with least-request selection, and if load may not spill to a paid API. At least one own
    server must still work, and all that do must be busy or have declined this request.
    """
    if not _is_least_request(query) or policy.spills_outside:
        return False
    has_free_own = has_own(route, without=(*query.tried, *troubles.unable, *troubles.busy), policy=policy)
    if has_free_own:
        return False
    failed = [each for each in query.tried if each not in query.declined]  # one that declined still works
    return has_own(route, without=(*failed, *troubles.unable), policy=policy)
