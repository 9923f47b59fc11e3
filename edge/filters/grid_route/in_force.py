"""Move an unsent request to the current configuration, and recheck its client's identity."""

from edge.chain import Chain, Exchange, Response, Step, recheck, refuse
from edge.exchange import Hooks
from edge.filters.grid_route.state import RoutingState


def move_to_current_config(exchange: Exchange, routing: RoutingState) -> RoutingState | Response:
    """Switch a request to the latest reloaded filter chain, and return that chain's routing state.

    The client is authenticated and authorized again, even if there was no reload. An error response is
    returned instead if that fails, or if a reload has removed the listener or its grid_route filter.
    """
    chain = exchange.configuration.in_force()
    if not isinstance(chain, Chain):
        return refuse(exchange, 503, "configuration_changed", retry_after_s=1)
    refusal = recheck(exchange, chain)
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


def _joined(admitting: Hooks, after_routing: tuple[Step, ...]) -> Hooks:
    """Combine the hooks of the chain that admitted a request with the reloaded per-attempt filters.

    Only the new filters run in the body phase. The admitting filters still see the reply and the end.
    """
    per_attempt = Chain([step for step in after_routing if hasattr(step.filter, "on_body")])
    joined = Hooks()
    joined.head = admitting.head
    joined.body = per_attempt.body
    joined.recheck = admitting.recheck
    joined.reply = per_attempt.reply + admitting.reply
    joined.stream = per_attempt.stream + admitting.stream
    joined.write_off = per_attempt.write_off + admitting.write_off
    joined.end = per_attempt.end + admitting.end
    joined.refused = admitting.refused
    return joined
