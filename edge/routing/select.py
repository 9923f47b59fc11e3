"""Select a candidate for a request, as a pipeline of pure functions.

    1  tenant and model authorization    is_authorized
    2  capability and trust              capability: in the snapshot, with a configured cluster
    3  residency                         eligibility.resident; the tenant's regions, in restrictions
    4  health, freshness, admission      eligibility.untried, open_to_existing, open_to_new, fresh_first
    5  route class                       restrictions, for logical models
    6  established binding               bound_decision
    7  best tier                         eligibility.ramped, best_tier
    8  rank                              Grid's order, preserved by every step
    9  choice among equals               prefer; or least_request, which may go on to further tiers

An edge only narrows Grid's list. The best tier is that of the top-ranked remaining candidate, which may not
be the nearest when Grid ranks by score. A stale candidate gets new work only if no fresh one is open.

Nothing here reads a clock or changes stored state.
"""

from collections.abc import Collection, Container
from dataclasses import dataclass
from enum import StrEnum
from hashlib import sha256
from typing import Final

from edge.routing.balancing.least_request import least_request
from edge.routing.balancing.load_view import LoadView
from edge.routing.decision import Decision, Reason
from edge.routing.eligibility import Choices, choices, is_paid_api, ramped, resident, untried
from edge.routing.sessions.affinity import rendezvous, weighted_rendezvous
from edge.routing.snapshot import Route, Snapshot
from grid.contract.overlay import FULL_PERCENT, Candidate


class Spread(StrEnum):
    """How requests without a session are shared among equal candidates.

    DETERMINISTIC always picks the top-ranked one, ROUND_ROBIN rotates, RENDEZVOUS hashes a per-request key,
    and LEAST_REQUEST goes by load.
    """

    DETERMINISTIC = "deterministic"
    ROUND_ROBIN = "round_robin"
    RENDEZVOUS = "rendezvous"
    LEAST_REQUEST = "least_request"


# These save the lookup of an Enum member for each request.
_DETERMINISTIC: Final = Spread.DETERMINISTIC
_ROUND_ROBIN: Final = Spread.ROUND_ROBIN
_AFFINITY: Final = Reason.AFFINITY
_SPREAD: Final = Reason.SPREAD


@dataclass(frozen=True, slots=True)
class SelectionPolicy:
    """The gateway's own selection settings. `sites` restricts the serving sites unless it is None.

    spills_outside: True if load alone may send work to providers outside the grid.
    holds_outside: True if a session stays with such a provider, unless that is a paid API and the best
        candidate for new work is self-hosted.
    """

    sites: frozenset[str] | None = None
    spread: Spread = Spread.DETERMINISTIC
    spills_outside: bool = False
    holds_outside: bool = True


@dataclass(slots=True)
class RouteQuery:
    """One request's selection inputs. Not frozen, because that triples the construction cost.

    allowed: the names that the tenant may use; None if an earlier filter checks that.
    tried: stable IDs that already failed for this request.
    turn, spread_key: inputs of round-robin and rendezvous spreading. A ramp uses `turn` too.
    load, prefix: inputs of least-request spreading.
    may_rebind: True if this request made the session's binding, and no provider has served the session yet.
    declined: those of `tried` that only refused the request, which does not show that they are unable.
    circuit_open: those of `tried` whose failure is unproven, because clients' requests may have caused it: an
        open circuit breaker, or a repeat of an error that the server was known for.
    tenant, path: the request's tenant and URL path.
    """

    kind: str
    name: str
    allowed: Container[str] | None = None
    tried: Collection[str] = ()
    turn: int = 0
    spread_key: bytes = b""
    load: LoadView | None = None
    prefix: bytes | None = None
    may_rebind: bool = False
    declined: Collection[str] = ()
    circuit_open: Collection[str] = ()
    tenant: str | None = None
    path: bytes = b""


ANYWHERE: Final = SelectionPolicy()


def select(
    snapshot: Snapshot,
    asked: RouteQuery,
    policy: SelectionPolicy = ANYWHERE,
    *,
    key: bytes | None = None,
    bound: str | None = None,
    usable: bool = True,
) -> Decision:
    """Choose a candidate, or give the reason why none is eligible.

    key: the session's affinity key, if any.
    bound: the stable ID that the session is bound to.
    usable: whether the snapshot is fresh enough to serve.
    """
    if asked.allowed is not None and not is_authorized(asked):
        return Decision(None, Reason.FORBIDDEN, 0)
    if not usable:
        return Decision(None, Reason.EXPIRED, 0)
    route = capability(snapshot, asked)
    if route is None:
        # An empty overlay means that no provider is available, not that the model is unknown.
        return Decision(None, Reason.UNKNOWN if snapshot.routes else Reason.CLOSED, 0)
    open_, left = route.choices, route.candidates
    if asked.tried or policy.sites is not None:
        left = untried(resident(route.candidates, policy.sites), asked.tried)
        open_ = choices(left, tiered=route.tiered, grouped=asked.load is not None)
    if not route.tiered:
        key = bound = None
    held = None if bound is None or asked.may_rebind else bound_decision(open_, bound)
    if held is not None and held.candidate is not None and _keeps_session(held.candidate, open_, policy):
        is_full = asked.load is not None and asked.load.is_full(held.candidate)
        return Decision(None, Reason.FULL, 1) if is_full else held
    preferred = open_
    if open_.ramping:
        draw = int.from_bytes(sha256(key or b"%d" % asked.turn).digest()[:4], "big") % FULL_PERCENT
        preferred = choices(ramped(left, draw), tiered=route.tiered, grouped=asked.load is not None)
    if asked.load is not None and open_.groups:
        groups = preferred.groups if policy.spills_outside else preferred.own_groups
        # A failback ramp only limits a recovered candidate's share. If the other candidates have no room, the
        # request still goes there instead of waiting.
        if preferred is not open_:
            groups += open_.groups if policy.spills_outside else open_.own_groups
        reason = _AFFINITY if key else Reason.PREFIX if asked.prefix else _SPREAD
        return least_request(groups, asked.load, key or asked.prefix, reason)
    if preferred.first is None:
        return Decision(None, _refusal(route, asked, policy), len(route.candidates))
    return prefer(preferred, preferred.first, asked, policy.spread, key)


def _keeps_session(bound: Candidate, open_: Choices, policy: SelectionPolicy) -> bool:
    """Return whether a session stays on the candidate that it is *bound* to.

    It leaves any external provider unless the policy has `holds_outside`. Even then, it leaves a paid API
    once the best candidate for new work is a self-hosted server.
    """
    if not bound.external:
        return True
    if not policy.holds_outside:
        return False
    return not (is_paid_api(bound) and open_.equals and not open_.equals[0].may_be_external)


def has_own(route: Route, without: Collection[str], policy: SelectionPolicy) -> bool:
    """Return whether a self-hosted candidate of *route* can still get new work or overflow.

    Candidates whose stable IDs are in *without*, and those outside the policy's sites, do not count.
    """
    left = choices(untried(resident(route.candidates, policy.sites), without), tiered=route.tiered)
    return any(not each.may_be_external for group in left.own_groups for each in group)


def is_authorized(asked: RouteQuery) -> bool:
    """Return whether the tenant may use the requested model or tool.

    This is step 1 of selection, so that a refusal does not reveal whether the model exists.
    """
    return asked.allowed is None or asked.name in asked.allowed


def capability(snapshot: Snapshot, asked: RouteQuery) -> Route | None:
    """Return the route for the requested model or tool, or None (step 2 of selection).

    It holds only candidates whose cluster is configured, and so trusted.
    """
    return snapshot.routes.get((asked.kind, asked.name))


def bound_decision(open_: Choices, bound: str) -> Decision | None:
    """Return the decision that keeps a session on its *bound* candidate (step 6 of selection).

    The session stays even if a better candidate exists. Returns None if that candidate no longer admits
    existing sessions.
    """
    return open_.held.get(bound)


def prefer(open_: Choices, first: Decision, asked: RouteQuery, spread: Spread, key: bytes | None) -> Decision:
    """Choose among equal candidates: by hashing the session's *key*, or without one as *spread* says.

    This is step 9 of selection. *first* is the decision for the top-ranked candidate, which deterministic
    spreading returns.
    """
    if key is not None:
        return Decision(_hashed(key, open_), _AFFINITY, first.considered)
    if spread is _DETERMINISTIC or first.considered == 1:
        return first
    if spread is not _ROUND_ROBIN:
        chosen = _hashed(asked.spread_key, open_)
    elif open_.weighted:
        chosen = _hashed(b"%d" % asked.turn, open_)
    else:
        chosen = open_.equals[asked.turn % first.considered]
    return Decision(chosen, Reason.SPREAD, first.considered)


def _hashed(key: bytes, open_: Choices) -> Candidate:
    if open_.weighted:
        return weighted_rendezvous(key, open_.equals, open_.frames)
    return rendezvous(key, open_.equals, open_.frames)


def _refusal(route: Route, asked: RouteQuery, policy: SelectionPolicy) -> Reason:
    """Return the reason why a route has no eligible candidate.

    In order, the route may be empty, have no candidate in an allowed site, or have one that already failed
    for this request. Otherwise its candidates are closed to new work.
    """
    if not route.candidates:
        return route.if_empty
    allowed = resident(route.candidates, policy.sites)
    if not allowed:
        return Reason.NOT_RESIDENT
    if any(candidate.stable_id in asked.tried for candidate in allowed):
        return Reason.EXHAUSTED
    return Reason.CLOSED
