"""Refuse requests from web pages, in a chain that reaches providers and asks for no credential.

A page can POST to any address that its browser reaches, loopback included, without a preflight. The gateway
serves no page of its own, so an `Origin` is always another site's, unless `cors` allows it.
"""

from typing import ClassVar

from edge.chain import Exchange, Response, Traits, refuse


class OriginGuard:
    """The built-in filter that refuses a web page's request unless it has a valid API key or JWT.

    A request from an origin that the `cors` filter allows passes too. This filter runs first in the body
    phase, after `cors` and authentication.
    """

    traits: ClassVar[Traits] = Traits()

    def on_body(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        is_from_page = b"origin" in fields or fields.get(b"sec-fetch-site") in (b"cross-site", b"same-site")
        if not is_from_page or exchange.allowed_origin is not None:
            return None
        if exchange.api_key is not None or exchange.token is not None:
            return None
        why = "Without an API key, requests from web pages are not allowed."
        return refuse(exchange, 403, "origin_not_allowed", why)
