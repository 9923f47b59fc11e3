"""Turn the servers' states into the candidates that one request avoids.

This is where money is protected: with least-request, a provider outside the grid replaces the own ones only
when those are failing or down, unless the operator lets load spill there.
"""

from __future__ import annotations

from edge.routing.health import State
from edge.routing.health_board import HealthBoard
from edge.routing.select import RouteQuery, SelectionPolicy, has_own
from edge.routing.snapshot import Route

StableIds = tuple[str, ...]


def suspects(route: Route, board: HealthBoard) -> StableIds:
    """Return the candidates that take no work until the gateway's probe has been answered."""
    return tuple([each.stable_id for each in route.candidates if board.holds_requests(each.stable_id)])


def exclusions(
    route: Route, query: RouteQuery, policy: SelectionPolicy, board: HealthBoard, now: float
) -> list[StableIds]:
    """Return the sets of candidates to leave out, strictest first. The first that leaves one applies."""
    unable: list[str] = []
    busy: list[str] = []
    external: list[str] = []
    failing_own: list[str] = []
    is_undecided = False
    for each in route.candidates:
        state = board.avoided_as(each.cluster, now)
        if state is State.SERVING:
            state = board.avoided_as(each.stable_id, now)
        if state is State.BUSY:
            busy.append(each.stable_id)
        elif state is not State.SERVING:
            unable.append(each.stable_id)
        elif board.holds_requests(each.stable_id) and each.stable_id not in query.tried:
            is_undecided = True
        if each.may_be_external:
            external.append(each.stable_id)
        elif state is State.FAILING:
            failing_own.append(each.stable_id)
    if is_undecided:
        return [(*unable, *busy, *external), (*unable, *external), tuple(unable)]
    if query.load is not None and not policy.spills_outside:
        failed = [each for each in query.tried if each not in query.declined or each in unable]
        has_idle = has_own(route, (*query.tried, *unable, *busy), policy)
        if not has_idle and has_own(route, (*failed, *unable), policy):
            # While an own candidate is left, selection keeps load away from third parties by itself.
            return [(*unable, *[each for each in external if query.declined or each in busy])]
    # A third party is never probed, so a single client may have made it look unable.
    return [(*unable, *busy), tuple(unable), tuple(failing_own), ()]
