"""Route a probe request to the one candidate that its signed ticket names, bypassing normal selection.

`grid.contract.probe_ticket` describes the ticket.
"""

from edge.chain import Exchange, Response, refuse
from edge.filters.grid_route.balanced import start_failover
from edge.filters.grid_route.options import AffinityOptions
from edge.filters.grid_route.state import RoutingState
from edge.routing.snapshot import Snapshot
from grid.contract.probe_ticket import read_ticket


def route_probe(
    routing: RoutingState,
    affinity: AffinityOptions | None,
    exchange: Exchange,
    snapshot: Snapshot,
    ticket: bytes,
) -> Response | None:
    """Route a client's test request to the one candidate that the signed *ticket* in its header names.

    Returns None if the request was routed. A request that has a valid ticket but names no model gets 204. The
    response is 403 if the ticket is invalid, or if the candidate may not serve the request now. *snapshot*
    contains only the candidates that the tenant may use.
    """
    stable_id: str | None = None
    if affinity is not None and affinity.secret_file:  # without a file, the key may be the public one
        stable_id = read_ticket(ticket, routing.rules.secrets[0].sign, routing.wall())
    if stable_id is None:
        return refuse(exchange, 403, "probe_refused", "The probe's ticket is not valid here.")
    if exchange.model is None:
        return Response(204)
    exchange.is_directed = True
    if start_failover(routing, exchange, exchange.model, snapshot, None).pin_if_eligible(stable_id):
        return None
    return refuse(exchange, 403, "probe_refused", "This provider is full, or closed to this key.")
