"""Authorize peer gateways by their client certificate; all other clients get 403.

TLS has already verified the CA chain. The certificate must also match every field of at least one trusted
peer.
"""

from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.context import FilterContext
from edge.filters.peer_identity_trust.options import Options, TrustedPeer
from edge.filters.secret_reader import FilterConfigError
from edge.tls import PeerIdentity, peer_identity

_CACHE_SIZE: Final = 1024  # certificates; a grid has a few dozen gateways, each renewed now and then


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(
        writes=frozenset({"identity"}), security=True, first=True, needs_client_certificate=True
    )


@dataclass(frozen=True, slots=True)
class PeerIdentityTrust(_FilterMetadata):
    peers: tuple[TrustedPeer, ...]
    cache: dict[bytes, str | None] = field(default_factory=dict)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> PeerIdentityTrust:
        if not options.topology_peers:
            return cls(tuple(options.trusted_peers))
        if context.topology is None:
            raise FilterConfigError("needs the gateway's `topology`", "topology_peers")
        listed = [
            TrustedPeer.model_construct(name=peer.site, dns_name=peer.dns_name, cert_digest=peer.cert_digest)
            for topology in context.topology.topologies
            for peer in topology.peers or ()
        ]
        return cls((*options.trusted_peers, *listed))

    def on_head(self, exchange: Exchange) -> Response | None:
        certificate = exchange.peer.certificate
        identity = None if certificate is None else self._identity(certificate)
        if identity is None:
            return refuse(exchange, 403, "peer_not_trusted")
        exchange.identity = identity
        return None

    def _identity(self, certificate: bytes) -> str | None:
        """Return the name of the trusted peer that the DER client *certificate* matches, or None.

        The result is cached, because parsing a certificate takes 0.1 ms.
        """
        if certificate not in self.cache:
            if len(self.cache) >= _CACHE_SIZE:
                self.cache.clear()
            self.cache[certificate] = self._match_peer(certificate)
        return self.cache[certificate]

    def _match_peer(self, certificate: bytes) -> str | None:
        try:
            leaf = peer_identity(certificate)
        except ValueError:
            return None
        for index, peer in enumerate(self.peers):
            if peer_matches(peer, leaf):
                return peer.name or f"peer-{index}"
        return None


def peer_matches(peer: TrustedPeer, leaf: PeerIdentity) -> bool:
    """Return whether the certificate *leaf* matches every criterion that is set on *peer*."""
    return (
        (peer.cert_digest is None or peer.cert_digest == leaf.digest)
        and (peer.spiffe_id is None or peer.spiffe_id == leaf.spiffe)
        and (peer.dns_name is None or peer.dns_name in leaf.names)
        and (peer.organization is None or peer.organization == leaf.organization)
        and (peer.serial_number is None or _number(peer.serial_number) == int(leaf.serial, 16))
    )


def _number(text: str) -> int:
    return int(text, 16 if text.startswith("0x") else 10)
