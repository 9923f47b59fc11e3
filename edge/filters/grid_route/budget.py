"""Restrict a tenant to free candidates once Grid reports that its budget is used up."""

from dataclasses import replace

from edge.chain import Exchange, Response, pricing_filters, refuse
from edge.filters.metering.meter import TokenMeter
from edge.money.periods import format_time
from edge.money.prices.pricebook import PriceBook, Pricing
from edge.routing.snapshot import Snapshot, build_route
from edge.telemetry.model_calls import runs_model
from grid.contract.names import INFERENCE_MODEL, limited_name
from grid.contract.overlay import Candidate


def exhausted_name(exchange: Exchange, snapshot: Snapshot) -> str | None:
    """Return the tenant's name as Grid spells it, if its budget is used up."""
    tenant, names = exchange.tenant or "", snapshot.overlay.exhausted_tenants
    if tenant in names or "@" not in tenant:
        return tenant if tenant in names else None
    return next((name for name in names if limited_name(name) == limited_name(tenant)), None)


def within_budget(exchange: Exchange, snapshot: Snapshot, model: str) -> Snapshot | None:
    """Return the routing snapshot, reduced to free candidates if the tenant's budget is used up.

    Returns None if the budget is used up and *model* has no free candidate. The snapshot is returned
    unchanged for a request that runs no model, such as counting tokens, and for a model that is down.
    """
    if exchange.model is None or exhausted_name(exchange, snapshot) is None:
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
    resets_at = snapshot.overlay.budget_resets.get(exhausted_name(exchange, snapshot) or "")
    reset = "" if resets_at is None else f" It resets at {format_time(resets_at)}."
    why = f"Your budget is used up.{reset} Ask the operator of this service to raise it."
    return refuse(exchange, 429, "budget_exhausted", why, fields=((b"x-should-retry", b"false"),))


def _is_free(exchange: Exchange, candidate: Candidate) -> bool:
    books = [each.book for each in pricing_filters(exchange, exchange.configuration)]
    book = next(
        (each for each in books if each.tariff_of(candidate, candidate.name)),
        books[0] if books else PriceBook(),
    )
    quotas = exchange.usage.quota_prices if isinstance(exchange.usage, TokenMeter) else ()
    return book.terms(candidate, candidate.name, quotas).pricing is Pricing.FREE
