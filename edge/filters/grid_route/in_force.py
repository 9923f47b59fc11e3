"""Decide a request that has not been sent by the identity and the configuration that hold now."""

from __future__ import annotations

from edge.chain import Chain, Exchange, Response, Step, refuse
from edge.exchange import Hooks
from edge.filters.grid_route.state import RoutingState


def catch_up(exchange: Exchange, routing: RoutingState) -> RoutingState | Response:
    """Move *exchange* to the chain in force and return that chain's routing, or return a refusal."""
    chain = exchange.configuration.in_force()
    if not isinstance(chain, Chain):
        return refuse(exchange, 503, "configuration_changed", retry_after_s=1)
    refusal = _recheck(exchange, chain)
    if refusal is not None:
        return refusal
    if chain is exchange.configuration:
        return routing
    for at, step in enumerate(chain.steps):
        successor = getattr(step.filter, "routing", None)
        if isinstance(successor, RoutingState) and (step.applies is None or step.applies(exchange)):
            exchange.follow(chain, _joined(exchange.chain, chain.steps[at + 1 :]))
            return successor
    return refuse(exchange, 503, "configuration_changed", retry_after_s=1)


def _recheck(exchange: Exchange, chain: Chain) -> Response | None:
    """Check the client's identity and grants again, and return the refusal if they no longer hold."""
    admitted_as = _take_tenant(exchange)
    try:
        for on_recheck in chain.recheck:
            refusal = on_recheck(exchange)
            if refusal is not None:
                return refusal
        if exchange.tenant not in (None, admitted_as):  # another tenant's limits apply
            return refuse(exchange, 503, "configuration_changed", retry_after_s=1)
    finally:
        exchange.tenant = admitted_as
    return None


def _take_tenant(exchange: Exchange) -> str | None:
    tenant = exchange.tenant
    exchange.tenant = None
    return tenant


def _joined(admitting: Hooks, after_routing: tuple[Step, ...]) -> Hooks:
    """Return the new per-attempt filters' hooks. Those that admitted the request still see it end."""
    per_attempt = Chain([step for step in after_routing if hasattr(step.filter, "on_body")])
    joined = Hooks()
    joined.head = admitting.head
    joined.body = per_attempt.body
    joined.recheck = admitting.recheck
    joined.reply = per_attempt.reply + admitting.reply
    joined.stream = per_attempt.stream + admitting.stream
    joined.end = per_attempt.end + admitting.end
    joined.refused = admitting.refused
    return joined
