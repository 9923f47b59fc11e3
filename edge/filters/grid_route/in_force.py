"""Decide a request that has not been sent by the identity and the configuration that hold now."""

from __future__ import annotations

from edge.chain import Chain, Exchange, Response, Step, refuse
from edge.filters.grid_route.state import RoutingState


def catch_up(exchange: Exchange, routing: RoutingState) -> RoutingState | Response:
    """Move *exchange* to the chain in force and return that chain's routing, or return a refusal."""
    chain = exchange.configuration.in_force()
    if not isinstance(chain, Chain):
        return refuse(exchange, 503, "configuration_changed", retry_after_s=1)
    refusal = exchange.recheck(chain)
    if refusal is not None:
        return refusal
    if chain is exchange.configuration:
        return routing
    for at, step in enumerate(chain.steps):
        successor = getattr(step.filter, "routing", None)
        if isinstance(successor, RoutingState) and (step.applies is None or step.applies(exchange)):
            exchange.follow(chain, _per_attempt(chain.steps[at + 1 :]))
            return successor
    return refuse(exchange, 503, "configuration_changed", retry_after_s=1)


def _per_attempt(steps: tuple[Step, ...]) -> Chain:
    return Chain([step for step in steps if hasattr(step.filter, "on_body")])
