"""The extra routing headers from an edge to a provider gateway, and header filtering for paid APIs.

A client's headers can identify the user, so a paid API should not get them. Only the provider gateway can
filter them, because its own configuration may keep some that the edge knows nothing about. So the edge lists
the headers that its configuration sets or keeps, and the provider gateway passes on those, the ones that its
own configuration sets or keeps, and the standard API headers in `API_HEADERS`.
"""

from collections.abc import Iterable
from typing import Final

from edge.chain import Chain, Exchange
from edge.config.headers import API_HEADERS

ROUTING_PREFIX: Final = b"x-ai-routing-"
KEEP: Final = b"x-ai-routing-keep"
"""The header that marks a request to a paid API, and lists the headers that the edge sets or keeps."""
NAME_BACKEND: Final = b"x-ai-routing-name-backend"
"""The header that asks a provider gateway to name its backend in the response header BACKEND."""
BACKEND: Final = b"x-ai-provider-backend"
HAS_ALTERNATIVE: Final = b"x-ai-routing-has-alternative"
"""The header that allows a provider gateway to end the request if its backend freezes."""
FROZEN: Final = b"x-ai-provider-frozen"
"""The header on a provider gateway's 503 for a request that it has ended because its backend froze."""
BILLS_WHOLE: Final = b"x-ai-provider-bills-whole"
"""The header by which a provider gateway says that its backend bills a whole stream after a hang-up."""

_API_HEADERS: Final = frozenset(name.encode() for name in API_HEADERS)


def configured_headers(exchange: Exchange) -> set[bytes]:
    """Return the request headers that the chain's filters set or keep for the chosen cluster."""
    names: set[bytes] = set()
    chain = exchange.configuration
    for step in chain.steps if isinstance(chain, Chain) else ():
        sent_headers = getattr(step.filter, "sent_headers", None)  # filters do not import each other
        if sent_headers is not None and (step.applies is None or step.applies(exchange)):
            names.update(sent_headers(exchange))
    return names


def keep_list(exchange: Exchange) -> bytes:
    """Return the value of `x-ai-routing-keep`: the names of the headers that this edge sets or keeps.

    The names are separated by commas, and always include `content-type`. A provider gateway lets these
    headers through when it strips the client's headers from a request to a paid API.
    """
    return b",".join(sorted(configured_headers(exchange) | {b"content-type"}))


def drop_client_headers(exchange: Exchange, kept_by_edge: Iterable[bytes]) -> None:
    """Remove the client's headers from a request that a provider gateway is about to send to a paid API.

    The standard API headers stay, and so do those in *kept_by_edge* and those that this gateway's filters set
    or keep.
    """
    kept = _API_HEADERS.union(kept_by_edge, configured_headers(exchange))
    fields = exchange.request.fields
    for name in fields.keys() - kept:
        del fields[name]
