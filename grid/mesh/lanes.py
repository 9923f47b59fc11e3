"""Encode, decode and store the four kinds of value, called lanes, that each site gossips.

    state     a Share: providers, capabilities, spend     gateway   `host:port` of the site's gateway
    metadata  the site's role and location                cert      its PEM certificate, never a key

State and metadata start with a version. Readers ignore extra trailing fields and reject other versions.
Provider records are opaque here; see `state_codec`.

An origin always publishes its full state, so a newer revision replaces the older one, even if the origin lost
its counters. Only spend is merged. A rejected payload leaves the previous value in place.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Annotated, Final, assert_never

import msgspec

from grid.crdt.gcounter import LIMIT, GCounter
from grid.crdt.lww import Lww
from grid.crdt.orset import Context, OrSet
from grid.crdt.snapshot import MAX_PROVIDERS, MAX_TENANTS, Capability, Share, Snapshot
from grid.mesh.addresses import split
from grid.mesh.model import SiteMetadata
from grid.seal.trust import CertificateRejection, parse_leaf
from grid.swim.messages import FactReceived, Lane

VERSION: Final = 1
MAX_NAME: Final = 256
MAX_RECORD: Final = 64 * 1024
MAX_CAPABILITIES: Final = 16_384
MAX_DOTS: Final = 64
"""The most OR-Set add operations that a gossiped state may list for one model, tool or agent.

One is enough in practice, since only a site itself writes its state.
"""

Name = Annotated[str, msgspec.Meta(min_length=1, max_length=MAX_NAME)]
Word = Annotated[str, msgspec.Meta(max_length=MAX_NAME)]
Count = Annotated[int, msgspec.Meta(ge=0, le=LIMIT)]
Record = Annotated[bytes, msgspec.Meta(max_length=MAX_RECORD)]
Dots = Annotated[list[tuple[Name, Count]], msgspec.Meta(max_length=MAX_DOTS)]


class LaneRejection(StrEnum):
    """Reasons for rejecting a gossiped payload, usable as metric labels."""

    VERSION = "lane_version"
    MALFORMED = "lane_malformed"
    CERTIFICATE = "lane_certificate"


class _Provider(msgspec.Struct, array_like=True):
    name: Name
    revision: Count
    writer: Name
    record: Record | None


class _State(msgspec.Struct, array_like=True):
    version: int
    providers: Annotated[list[_Provider], msgspec.Meta(max_length=MAX_PROVIDERS)]
    capabilities: Annotated[list[tuple[Name, Name, Dots]], msgspec.Meta(max_length=MAX_CAPABILITIES)]
    upto: Annotated[dict[Name, Count], msgspec.Meta(max_length=MAX_DOTS)]
    beyond: Annotated[list[tuple[Name, Count]], msgspec.Meta(max_length=MAX_CAPABILITIES)]
    spend: Annotated[dict[Name, Count], msgspec.Meta(max_length=MAX_TENANTS)]


class _Metadata(msgspec.Struct, array_like=True):
    version: int
    role: Word
    region: Word
    zone: Word
    sovereignty_zone: Word
    server_name: Word


class _Versioned(msgspec.Struct, array_like=True):
    version: int


_state = msgspec.msgpack.Decoder(_State)
_metadata = msgspec.msgpack.Decoder(_Metadata)
_versioned = msgspec.msgpack.Decoder(_Versioned)


def write_state(share: Share[bytes], origin: str) -> bytes:
    """Encode a site's providers, capabilities and spend for gossip, deterministically.

    Only the spend of *origin* itself is included.
    """
    items = sorted(share.capabilities.dots.items(), key=lambda item: (item[0].kind, item[0].name))
    counted = {tenant: counter.slots.get(origin, 0) for tenant, counter in sorted(share.spend.items())}
    return msgspec.msgpack.encode(
        _State(
            VERSION,
            [_Provider(n, r.revision, r.writer, r.value) for n, r in sorted(share.providers.items())],
            [(c.kind, c.name, sorted(dots)) for c, dots in items],
            dict(sorted(share.capabilities.context.upto.items())),
            sorted(share.capabilities.context.beyond),
            {tenant: count for tenant, count in counted.items() if count},
        )
    )


def read_state(payload: bytes, origin: str) -> Share[bytes] | LaneRejection:
    """Decode the providers, capabilities and spend that the site *origin* gossiped.

    All spend in the payload is attributed to *origin*. An invalid payload returns the reason and never
    raises.
    """
    try:
        if _versioned.decode(payload).version != VERSION:
            return LaneRejection.VERSION
        decoded = _state.decode(payload)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return LaneRejection.MALFORMED
    return Share(
        {p.name: Lww(p.record, p.revision, p.writer) for p in decoded.providers},
        OrSet(
            {Capability(kind, name): frozenset(dots) for kind, name, dots in decoded.capabilities if dots},
            Context(decoded.upto, frozenset(decoded.beyond)),
        ),
        {tenant: GCounter({origin: count}) for tenant, count in decoded.spend.items()},
    )


def write_metadata(decoded: SiteMetadata) -> bytes:
    return msgspec.msgpack.encode(
        _Metadata(
            VERSION, decoded.role, decoded.region, decoded.zone, decoded.sovereignty_zone, decoded.server_name
        )
    )


def read_metadata(payload: bytes) -> SiteMetadata | LaneRejection:
    """Decode a site's gossiped role and location, or return why the payload is invalid. Never raises."""
    try:
        if _versioned.decode(payload).version != VERSION:
            return LaneRejection.VERSION
        decoded = _metadata.decode(payload)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return LaneRejection.MALFORMED
    return SiteMetadata(
        decoded.role, decoded.region, decoded.zone, decoded.sovereignty_zone, decoded.server_name
    )


def read_gateway(payload: bytes) -> str | LaneRejection:
    """Decode a site's gossiped gateway address, or return why the payload is invalid. Never raises.

    The address is empty if the site has withdrawn its gateway.
    """
    try:
        address = payload.decode()
    except UnicodeDecodeError:
        return LaneRejection.MALFORMED
    if len(address) > MAX_NAME or not address.isprintable() or (address and split(address) is None):
        return LaneRejection.MALFORMED
    return address


@dataclass(slots=True)
class LaneStore:
    """The latest gossiped state, gateway, certificate and metadata of a network's other sites.

    `refused` counts the rejected payloads by reason.
    """

    network: str
    snapshot: Snapshot[bytes] = field(default_factory=Snapshot)
    gateways: dict[str, str] = field(default_factory=dict)
    certs: dict[str, bytes] = field(default_factory=dict)
    sites: dict[str, SiteMetadata] = field(default_factory=dict)
    refused: Counter[str] = field(default_factory=Counter)
    _revisions: dict[str, int] = field(default_factory=dict)

    def handle(self, fact: FactReceived) -> bool:
        """Store a value that another site gossiped, unless it is invalid, and return whether it changed."""
        match fact.lane:
            case Lane.STATE:
                return self._handle_state(fact)
            case Lane.GATEWAY:
                return self._store(self.gateways, fact.origin, read_gateway(fact.payload))
            case Lane.CERT:
                return self._handle_cert(fact)
            case Lane.METADATA:
                return self._store(self.sites, fact.origin, read_metadata(fact.payload))
            case _:
                assert_never(fact.lane)

    def forget(self, origin: str) -> None:
        """Drop the state, gateway address, certificate and metadata that the site *origin* gossiped."""
        self.snapshot = self.snapshot.without([origin])
        self._revisions.pop(origin, None)
        for values in (self.gateways, self.certs, self.sites):
            values.pop(origin, None)

    def providers(self, origin: str) -> Mapping[str, bytes]:
        """Return the encoded provider records that the site *origin* gossips, by provider name."""
        return self.snapshot.share(self.network, origin).live

    def _handle_state(self, fact: FactReceived) -> bool:
        share = read_state(fact.payload, fact.origin)
        if isinstance(share, LaneRejection):
            self.refused[share] += 1
            return False
        before = self.snapshot.share(self.network, fact.origin)
        after = before.merge(share)
        if fact.revision > self._revisions.get(fact.origin, 0):
            self._revisions[fact.origin] = fact.revision
            after = Share(share.providers, share.capabilities, after.spend)
        self.snapshot = self.snapshot.with_instead(self.network, fact.origin, after)
        return after != before

    def _handle_cert(self, fact: FactReceived) -> bool:
        """Store a gossiped certificate, and return whether it changed.

        A payload that is invalid or may contain a private key is discarded.
        """
        if isinstance(parse_leaf(fact.payload), CertificateRejection):
            self.refused[LaneRejection.CERTIFICATE] += 1
            return False
        return self._store(self.certs, fact.origin, fact.payload)

    def _store[T](self, values: dict[str, T], origin: str, value: T | LaneRejection) -> bool:
        if isinstance(value, LaneRejection):
            self.refused[value] += 1
            return False
        if values.get(origin) == value:
            return False
        values[origin] = value
        return True
