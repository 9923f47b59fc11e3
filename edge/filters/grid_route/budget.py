"""Restrict a tenant to free candidates once Grid reports that its budget is used up.

`edge.money.prices.free_routes` decides which candidates are free.
"""

from dataclasses import replace

from edge.chain import Chain, Exchange, Response, refuse
from edge.filters.metering.meter import TokenMeter
from edge.money.periods import format_time
from edge.money.prices.free_routes import is_free_by_quotas
from edge.routing.snapshot import Snapshot, build_route
from edge.telemetry.model_calls import runs_model
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate


def within_budget(exchange: Exchange, snapshot: Snapshot, model: str) -> Snapshot | None:
    """Return the routing snapshot, reduced to free candidates if the tenant's budget is used up.

    Returns None if the budget is used up and *model* has no free candidate. The snapshot is returned
    unchanged for a request that runs no model, such as counting tokens, and for a model that is down.
    """
    if exchange.model is None or exchange.tenant not in snapshot.overlay.exhausted_tenants:
        return snapshot
    if not runs_model(exchange.request, model):  # such as counting tokens
        return snapshot
    route = snapshot.routes.get((INFERENCE_MODEL, model))
    if route is None:
        # A model that is down may be free, and clients do not retry after `budget_exhausted`.
        return snapshot if model in snapshot.overlay.unavailable_models else None
    free = tuple(each for each in route.candidates if _is_free(exchange, each))
    if len(free) == len(route.candidates):  # also a logical model whose candidates are all down
        return snapshot
    if not free:
        return None
    narrowed = build_route(INFERENCE_MODEL, model, free, tiered=route.tiered)
    return replace(snapshot, routes={(INFERENCE_MODEL, model): narrowed}, is_derived=True)


def over_budget(exchange: Exchange, snapshot: Snapshot) -> Response:
    """Return the 429 for a tenant whose budget is used up, with the reset time if that is known.

    A budget without a period never resets, and an older operator does not report the time.
    """
    resets_at = snapshot.overlay.budget_resets.get(exchange.tenant or "")
    reset = "" if resets_at is None else f" It resets at {format_time(resets_at)}."
    why = f"Your budget is used up.{reset} Ask the operator of this service to raise it."
    return refuse(exchange, 429, "budget_exhausted", why, fields=((b"x-should-retry", b"false"),))


def _is_free(exchange: Exchange, candidate: Candidate) -> bool:
    chain = exchange.configuration
    for step in chain.steps if isinstance(chain, Chain) else ():
        is_free_at = getattr(step.filter, "is_free_at", None)  # filters do not import each other
        if is_free_at is not None and (step.applies is None or step.applies(exchange)):
            by_tariff: bool | None = is_free_at(candidate)
            if by_tariff is not None:
                return by_tariff
    meter = exchange.usage
    return isinstance(meter, TokenMeter) and is_free_by_quotas(meter.quota_prices, candidate) is True
