"""Strip the grid's internal headers from requests and responses. Runs before every chain.

Clients must not be able to spoof their region, tenant or route. Listeners whose chain starts with
`peer_identity_trust` keep the routing headers, which come from a trusted gateway.
"""

from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Reply, Response, Traits
from edge.wire.messages import HeaderPrefixCache

_INTERNAL_HEADERS: Final = frozenset((b"x-region", b"x-country", b"x-tenant-id"))
_INTERNAL_PREFIXES: Final = (b"x-ai-", b"x-grid-", b"x-sim-", b"x-praxis-", b"x-model")
_SESSION: Final = b"x-praxis-session-id"
_CACHE_SIZE: Final = 1024
_MAX_NAME: Final = 64  # bytes


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    traits: ClassVar[Traits] = Traits()


@dataclass(frozen=True, slots=True)
class HeaderSanitizer(_FilterMetadata):
    """The built-in filter that strips internal headers.

    for_peers: True if the listener's clients are trusted gateways, whose routing headers are kept.
    extra: further request headers to strip.
    session: the one internal header that clients may send.
    verdicts: cache of whether a request header name is stripped.
    internal: finds the response headers to strip.
    """

    for_peers: bool
    extra: frozenset[bytes] = frozenset()
    session: bytes = _SESSION
    verdicts: dict[bytes, bool] = field(default_factory=dict, repr=False)
    internal: HeaderPrefixCache = field(
        default_factory=lambda: HeaderPrefixCache(b"x-ai-", b"x-sim-"), repr=False
    )

    def on_head(self, exchange: Exchange) -> Response | None:
        fields, verdicts = exchange.request.fields, self.verdicts
        internal: list[bytes] = []
        for name in fields:
            is_internal = verdicts.get(name)
            if is_internal is None:
                is_internal = self._is_internal(name)
                if len(verdicts) < _CACHE_SIZE and len(name) <= _MAX_NAME:
                    verdicts[name] = is_internal
            if is_internal:
                internal.append(name)
        for name in internal:
            del fields[name]
        return None

    def on_reply(self, _: Exchange, reply: Reply) -> None:
        internal = self.internal[reply.received]
        if internal and not self.for_peers:
            reply.fields = [pair for pair in reply.fields if pair[0] not in internal]

    def _is_internal(self, name: bytes) -> bool:
        prefixes = (b"x-sim-", b"x-model") if self.for_peers else _INTERNAL_PREFIXES
        return (
            name in self.extra
            or name in _INTERNAL_HEADERS
            or (name.startswith(prefixes) and name != self.session)
        )
