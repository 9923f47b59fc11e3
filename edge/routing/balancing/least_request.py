"""Choose by load: the first group of equal candidates that has room, and the cheapest candidate in it.

    full       at its declared ceiling, or being probed         gets nothing
    crowded    at its learned ceiling, backed up or swamped     gets work as a last resort
    room       otherwise

A provider gateway's refusal counts as reaching the ceiling, since it sees the requests of every edge.

Apart from that, Grid marks a provider *closed* while its load is high. A group may list closed candidates
after its open ones, as overflow.

*Cheapest* is about time, not money: it is the candidate that should start to answer first.
"""

import math
from collections.abc import Sequence
from typing import Final

from edge.routing.balancing.load_view import LoadView
from edge.routing.balancing.token_cost import token_costs
from edge.routing.decision import Decision, Reason
from edge.routing.eligibility import Groups
from edge.routing.sessions.affinity import lp, weighted_rendezvous
from grid.contract.overlay import Admission, Candidate

# A new session avoids a candidate that has this many times the least busy one's requests, plus the margin.
_KEYED_FACTOR: Final = 1.25
_KEYED_MARGIN: Final = 6
# A wait for a first event up to this long does not count as queueing. A cached prompt is worth a longer one.
_SLOW_AFTER_S: Final = 0.5
_PREFIX_SLOW_AFTER_S: Final = 2.0
# A provider that load closed is used beside its open equals if it has this many fewer requests.
_OVERFLOW_MARGIN: Final = 2


def least_request(groups: Groups, view: LoadView, key: bytes | None, reason: Reason) -> Decision:
    """Choose a candidate by load, from the first of the *groups* of equal candidates that has room.

    A session is placed by a hash of its *key*. Any other request goes to the candidate that should start to
    answer first. If no group has room, a crowded candidate is chosen, and if all are full, the decision has
    no candidate. A crowded one can also win in two other cases: our own server with one late stream beats a
    spill to a third party, and a cached prompt may justify a queue that is moving.

    *groups* are in order of preference, and hold a paid provider only if the caller allows that. *reason*
    says what *key* stands for: a session, a prompt's prefix or nothing. A choice in a later group is a spill.
    """
    session = key if reason is Reason.AFFINITY else None
    prefix = key if reason is Reason.PREFIX else None
    slow_after_s = _SLOW_AFTER_S if prefix is None else _PREFIX_SLOW_AFTER_S
    for position, group in enumerate(groups):
        available = _with_room(group, view, slow_after_s)
        if not available:
            continue
        is_spill = position > 0
        if is_spill and available[0].may_be_external:
            # One late stream marks our own server as crowded, but does not justify paying a third party.
            own = _own_that_may_have_room(groups, view, slow_after_s)
            if own:
                return Decision(_least_busy(own, view), Reason.CROWDED, len(own))
        reported = Reason.SPILL if is_spill else reason
        if session is not None:
            return Decision(_keyed(available, view, session), reported, len(available))
        if prefix is not None and len(available) < len(group):
            # A cached prompt can outweigh load. So reconsider the whole group: any server with room, even a
            # closed one, and any whose queue is moving.
            available = _with_room_or_moving_queue(group, view, slow_after_s)
        return Decision(_cheapest(available, view, prefix), reported, len(available))
    crowded = [candidate for group in groups for candidate in group if not view.is_full(candidate)]
    if not crowded:
        return Decision(None, Reason.FULL, sum(len(group) for group in groups))
    return Decision(_cheapest(crowded, view, prefix), Reason.CROWDED, len(crowded))


def _with_room(group: Sequence[Candidate], view: LoadView, slow_after_s: float) -> list[Candidate]:
    with_room = [candidate for candidate in group if view.has_room(candidate, slow_after_s)]
    mixes_open_and_closed = group[0].admission is not group[-1].admission
    return _with_idle_overflow(with_room, view) if mixes_open_and_closed else with_room


def _own_that_may_have_room(groups: Groups, view: LoadView, slow_after_s: float) -> list[Candidate]:
    """Return the self-hosted candidates that are below their limits and have no proven queue.

    One stream that is late with its first event does not prove a queue, since its prompt may just be long.
    """
    found: list[Candidate] = []
    for group in groups:
        found += [
            each for each in group if not each.may_be_external and view.may_have_room(each, slow_after_s)
        ]
    return found


def _with_room_or_moving_queue(
    group: Sequence[Candidate], view: LoadView, slow_after_s: float
) -> list[Candidate]:
    """Return the candidates that have room, or whose queue is moving.

    Waiting in a moving queue can be worthwhile if that server has the prompt cached.
    """
    return [each for each in group if view.has_room(each, slow_after_s) or view.advances(each, slow_after_s)]


def _with_idle_overflow(available: list[Candidate], view: LoadView) -> list[Candidate]:
    """Keep the candidates that are open to new work, and closed ones that are clearly less busy.

    Grid closes a provider while its load is high, and reopens it long after that load has gone. Its equals
    would carry its share until then. If no candidate is open, the result is empty, because the closed ones
    have a group of their own after all open groups.
    """
    open_ = [candidate for candidate in available if candidate.admission is Admission.NEW_AND_EXISTING]
    if not open_:
        return []
    least = min(view.pressure(candidate) for candidate in open_)
    kept: list[Candidate] = []
    for candidate in available:
        is_much_less_busy = view.pressure(candidate) + _OVERFLOW_MARGIN / candidate.weight <= least
        if candidate in open_ or is_much_less_busy:
            kept.append(candidate)
    return kept


def _cheapest(candidates: Sequence[Candidate], view: LoadView, home_key: bytes | None) -> Candidate:
    if len(candidates) == 1:
        return candidates[0]
    return _lowest(candidates, token_costs(candidates, view, home_key), view)


def _least_busy(candidates: Sequence[Candidate], view: LoadView) -> Candidate:
    return _lowest(candidates, [view.pressure(each) for each in candidates], view)


def _lowest(candidates: Sequence[Candidate], costs: list[float], view: LoadView) -> Candidate:
    """Return the candidate with the lowest cost, or among equals the one likely to be idle first.

    Idle ones draw lots in proportion to their weights, so that several gateways do not choose alike.
    """
    least = min(costs)
    best = candidates[0]
    best_order = (math.inf, math.inf)
    for at, candidate in enumerate(candidates):
        if costs[at] == least:
            lot = -math.log(1.0 - view.draw()) / candidate.weight
            order = (view.backend(candidate).busy_until(), lot)
            if order < best_order:
                best = candidate
                best_order = order
    return best


def _keyed(candidates: Sequence[Candidate], view: LoadView, key: bytes) -> Candidate:
    """Choose by a hash of *key*, among the candidates that are not much busier than the least busy."""
    pressures = [view.pressure(candidate) for candidate in candidates]
    bound = _KEYED_FACTOR * min(pressures)
    near = [
        candidate
        for candidate, pressure in zip(candidates, pressures, strict=True)
        if pressure <= bound + _KEYED_MARGIN / candidate.weight
    ]
    frames = [lp(candidate.stable_id.encode()) for candidate in near]
    return weighted_rendezvous(key, near, frames, [each.weight * each.load_percent for each in near])
