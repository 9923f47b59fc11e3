"""Tell a client which site and server answered, if `route_headers` is set."""

from urllib.parse import quote

from edge.chain import Exchange, Reply
from edge.filters.hop_headers import BACKEND


def name_route(exchange: Exchange, reply: Reply) -> None:
    """Add `x-praxis-site` and `x-praxis-server` to a response that came from a server."""
    candidate = exchange.route
    if candidate is None or reply.local:
        return
    # A site's servers share one cluster, so only its provider gateway knows which of them answered.
    backend = reply.get(BACKEND) if exchange.trusts_unsent else None
    reply.set(b"x-praxis-site", quote(candidate.site).encode())
    reply.set(b"x-praxis-server", backend or quote(candidate.cluster_names[0]).encode())
