"""Decide whether a retry could be served elsewhere, which allows ending a request at a frozen server.

A request that has nowhere else to go keeps waiting, because its server may still thaw.
"""

from typing import Final

from edge.chain import Chain, Exchange, pricing_filters
from edge.filters.grid_route.budget import within_budget
from edge.filters.grid_route.state import RoutingState
from edge.routing.eligibility import resident
from edge.routing.snapshot import Snapshot
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Admission

_OPEN: Final = Admission.NEW_AND_EXISTING
# A fallback is never probed, so without requests its last failure would count for ever.
_FAILURE_COUNTS_S: Final = 30.0


def has_alternative_now(exchange: Exchange) -> bool:
    """Return whether the request has an alternative under the present configuration and overlay."""
    chain = exchange.configuration.in_force()
    model = exchange.logical_model or exchange.model or ""
    for step in chain.steps if isinstance(chain, Chain) else ():
        routing = getattr(step.filter, "routing", None)
        if isinstance(routing, RoutingState) and (step.applies is None or step.applies(exchange)):
            snapshot = routing.snapshot_for(exchange, model)
            affordable = None if snapshot is None else within_budget(exchange, snapshot, model)
            return affordable is not None and has_alternative(exchange, routing, affordable, model)
    return False


def has_alternative(exchange: Exchange, routing: RoutingState, snapshot: Snapshot, model: str) -> bool:
    """Return whether another candidate in *snapshot* could serve this request for *model*.

    It must admit new requests, work, and be within its spending cap. One that is only at its concurrency
    limit counts, because a request can queue for it.
    """
    route = snapshot.routes.get((INFERENCE_MODEL, model))
    if route is None:
        return False
    registry = routing.outliers.registry
    pricing = pricing_filters(exchange, exchange.configuration.in_force())
    for each in resident(route.candidates, routing.rules.policy.sites):
        if each.stable_id == exchange.candidate or not (each.admission is _OPEN or each.overflow):
            continue
        if registry.troubled:
            since = routing.now() - _FAILURE_COUNTS_S
            if registry.was_unable(each.cluster, since) or registry.was_unable(each.stable_id, since):
                continue
        if not any(priced.is_closed_at(each, exchange.tenant or "") for priced in pricing):
            return True
    return False
