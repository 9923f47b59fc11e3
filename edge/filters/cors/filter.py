"""Answer CORS preflights and add CORS headers to responses, replacing the backend's.

Place it before authentication, since a preflight carries no key.
"""

from typing import ClassVar

from edge.chain import Exchange, Reply, Response, Traits
from edge.filters.context import FilterContext
from edge.filters.cors.options import Options


class Cors:
    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits()

    def __init__(self, options: Options) -> None:
        self._origins = frozenset(origin.encode() for origin in options.allow_origins)
        self._max_age = b"%d" % options.max_age_secs

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> Cors:
        return cls(options)

    def on_head(self, exchange: Exchange) -> Response | None:
        origin = exchange.request.fields.get(b"origin")
        if origin is not None and (origin in self._origins or b"*" in self._origins):
            exchange.allowed_origin = origin
        return Response(204) if _is_preflight(exchange) else None

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        reply.fields = [pair for pair in reply.fields if not pair[0].startswith(b"access-control-")]
        reply.add(b"vary", b"origin")
        fields = exchange.request.fields
        origin = b"*" if b"*" in self._origins else exchange.allowed_origin or fields.get(b"origin", b"")
        if origin not in self._origins:
            return
        reply.add(b"access-control-allow-origin", origin)
        if _is_preflight(exchange):
            reply.add(b"access-control-allow-methods", fields[b"access-control-request-method"])
            reply.add(b"access-control-allow-headers", fields.get(b"access-control-request-headers", b"*"))
            reply.add(b"access-control-max-age", self._max_age)
        else:
            reply.add(b"access-control-expose-headers", b"*")


def _is_preflight(exchange: Exchange) -> bool:
    return (
        exchange.request.method == b"OPTIONS" and b"access-control-request-method" in exchange.request.fields
    )
