"""What an edge asks of a provider gateway beyond the route, and which headers reach a paid API.

A client's headers can name the user. Only the provider gateway can filter them, because its own file may keep
some that the edge knows nothing about. So the edge lists the headers that its configuration sets or keeps,
and the provider gateway passes on those, its own, and the short form's list.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from edge.chain import Chain, Exchange
from edge.config.headers import API_HEADERS

ROUTING_PREFIX: Final = b"x-ai-routing-"
KEEP: Final = b"x-ai-routing-keep"
"""Marks a request to a paid API, and lists the headers that the edge's configuration sets or keeps."""
FORMER_CANDIDATE: Final = b"x-ai-routing-former-candidate"
"""The stable ID that a paid API had up to 0.9.0, which hand-written routes may still name."""
OWN_SERVER: Final = b"x-ai-routing-own-server"
"""Says that the edge has separate routes to the site's paid APIs, so none of them may get this request."""
NAME_BACKEND: Final = b"x-ai-routing-name-backend"
"""Asks for the response header BACKEND."""
BACKEND: Final = b"x-ai-provider-backend"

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
    """Return the value of KEEP for the request's attempt."""
    return b",".join(sorted(configured_headers(exchange) | {b"content-type"}))


def drop_client_headers(exchange: Exchange, kept_by_edge: Iterable[bytes]) -> None:
    """Remove the request headers that neither gateway's configuration wants a paid API to receive."""
    kept = _API_HEADERS.union(kept_by_edge, configured_headers(exchange))
    fields = exchange.request.fields
    for name in fields.keys() - kept:
        del fields[name]
