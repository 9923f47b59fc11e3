"""Set the X-Forwarded-* headers, keeping existing values only from trusted proxies.

For a request from a trusted proxy, the client address is the last X-Forwarded-For entry that is not a trusted
proxy, or the first entry if all are trusted. The client could have forged any entry before that one.
"""

from dataclasses import dataclass
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits
from edge.config.networks import CidrSet, parse
from edge.filters.context import FilterContext
from edge.filters.forwarded_headers.options import Options

_FOR: Final = b"x-forwarded-for"
_PROTO: Final = b"x-forwarded-proto"
_HOST: Final = b"x-forwarded-host"
_STANDARD: Final = b"forwarded"
_MAX_CHAIN: Final = 32  # proxy hops; a longer chain is not genuine


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(writes=frozenset({"client_address"}), security=True)


@dataclass(frozen=True, slots=True)
class ForwardedHeaders(_FilterMetadata):
    trusted: CidrSet
    standard: bool
    trusts_any: bool

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> ForwardedHeaders:
        return cls(
            CidrSet(options.trusted_proxies), options.use_standard_header, bool(options.trusted_proxies)
        )

    def on_head(self, exchange: Exchange) -> Response | None:
        fields, peer = exchange.request.fields, exchange.peer
        is_trusted = self.trusts_any and peer.address in self.trusted
        forwarded_for = fields.get(_FOR, b"") if is_trusted else b""
        if forwarded_for:
            exchange.client_address = self._client(forwarded_for.decode("latin-1"), peer.address)
            fields[_FOR] = forwarded_for + b", " + peer.address.encode()
        else:
            fields[_FOR] = peer.address.encode()
        if not is_trusted or _PROTO not in fields:
            fields[_PROTO] = b"https" if peer.secure else b"http"
        if not is_trusted or _HOST not in fields:
            fields[_HOST] = exchange.request.host
        if not is_trusted:
            fields.pop(_STANDARD, None)
        if self.standard:
            self._write_standard(fields, peer.address)
        return None

    def _client(self, chain: str, nearest: str) -> str:
        """Return the client's address, found by reading the X-Forwarded-For *chain* from right to left.

        The client is the first address found that is not a trusted proxy. If the entries run out first, or
        one is not an IP address, the result is the trusted proxy that was read last, or the peer's address
        *nearest* if there was none. Only the last 32 entries are read.
        """
        hops = [_without_port(hop.strip()) for hop in chain.split(",")[-_MAX_CHAIN:]]
        client = nearest
        for hop in reversed(hops):
            if parse(hop) is None:
                break
            client = hop
            if hop not in self.trusted:
                break
        return client

    def _write_standard(self, fields: dict[bytes, bytes], address: str) -> None:
        node = f'"[{address}]"' if ":" in address else address
        own = b'for=%b;proto=%b;host="%b"' % (node.encode(), fields[_PROTO], fields[_HOST].replace(b'"', b""))
        before = fields.get(_STANDARD)
        fields[_STANDARD] = own if before is None else before + b", " + own


def _without_port(hop: str) -> str:
    """Strip the port from `ip:port` or `[v6]:port`, which some cloud load balancers write."""
    if hop.startswith("["):
        return hop[1:].partition("]")[0]
    return hop.partition(":")[0] if hop.count(":") == 1 else hop
