"""The topology format: the upstream clusters and provider routes that the operator renders for a gateway.

A topology names no file and holds no secret. The gateway's own configuration says where its certificates and
mounted Secrets are.
"""

import functools
from bisect import bisect_right
from itertools import accumulate
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct

from grid.contract.packing import MAX_UNPACKED_BYTES, pack, unpack
from grid.contract.spending import BackendSpending, Prices

TOPOLOGY_KEY: Final = "topology.json"
TOPOLOGY_V1ALPHA1: Final = "topology.grid.praxis.fast/v1alpha1"
MAX_BYTES: Final = 1 << 20  # the size limit of a ConfigMap
_MAX_WRITTEN_BYTES = MAX_BYTES - 1024  # leaves room for the key

_LABEL = r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
_HOST = rf"{_LABEL}(?:\.{_LABEL})*"
# Safe as a path segment, because it cannot be `.` or begin with `..`.
Name = Annotated[str, Meta(max_length=256, pattern=r"^\.?[A-Za-z0-9_-][A-Za-z0-9._-]*\Z")]
Address = Annotated[
    str, Meta(max_length=253, pattern=rf"^(?:{_HOST}|\[[0-9A-Fa-f]*:[0-9A-Fa-f:.]+\]):[1-9][0-9]{{0,4}}\Z")
]
SentName = Annotated[str, Meta(pattern=r"^[!-~]{1,256}\Z")]
_RESERVED_HEADERS = frozenset(
    {
        "connection",
        "content-length",
        "expect",
        "host",
        "keep-alive",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    }
)


class TopologyRejected(ValueError):
    """A topology is invalid. The message names the field."""


class UpstreamCredential(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A reference to the credential for an upstream: a key of a Secret in the gateway's namespace.

    `header` is the request header for the strategy `api_key`.
    """

    strategy: Literal["bearer_token", "api_key"]
    secret: Name
    key: Name
    header: Name = "x-api-key"

    def __post_init__(self) -> None:
        if self.header.lower() in _RESERVED_HEADERS:
            raise ValueError(f"the header {self.header} cannot carry a credential")


class Upstream(Struct, frozen=True, omit_defaults=True):
    """One upstream cluster in a gateway's topology: a backend's address, TLS settings and credential.

    transport: `tls` trusts the system's CAs; `mutual_tls` uses the grid's CA and the site certificate.
    provider_hop: True if the upstream is a provider gateway. `site` then names its site, if that is known.
    base_path: a prefix that is put in front of each request's path.
    allowed_sites: the only sites for which a provider gateway uses this backend; None allows every peer.
    health_path: the path at which a gateway asks a backend whether it is frozen. It counts only with
        `ends_requests`, because operators of 0.11.0 write it unasked.
    ends_requests: True if the gateway ends the requests that wait at a backend which has stopped answering.
    prices: the prices that the providers behind it declare, for each model by name.
    spending: the caps that a provider gateway enforces at this backend.
    renames: the name in requests and the name at this backend, for each model that has two.
    context_windows: the name and the smallest context in tokens, for each model that declares one.
    """

    name: Name
    address: Address
    transport: Literal["mutual_tls", "tls", "plaintext"]
    sni: Annotated[str, Meta(max_length=253, pattern=rf"^{_HOST}\Z")] | None = None
    provider_hop: bool = False
    site: str = ""
    base_path: Annotated[str, Meta(max_length=1024, pattern=r"^(?:/[A-Za-z0-9._~%:@=+-]+)*\Z")] = ""
    credential: UpstreamCredential | None = None
    allowed_sites: tuple[str, ...] | None = None
    health_path: Annotated[str, Meta(max_length=2048, pattern=r"^(?:/[!-~]*)?\Z")] = ""
    ends_requests: bool = False
    prices: tuple[Prices, ...] = ()
    spending: BackendSpending | None = None
    renames: tuple[tuple[str, SentName], ...] = ()
    context_windows: tuple[tuple[str, Annotated[int, Meta(ge=1)]], ...] = ()

    def __post_init__(self) -> None:
        if int(self.address.rpartition(":")[2]) >= 2**16:
            raise ValueError("the port must be below 65536")
        if (self.sni is None) != (self.transport == "plaintext"):
            raise ValueError("sni is required with TLS and not allowed without")
        if self.provider_hop and (self.transport != "mutual_tls" or self.credential):
            raise ValueError("a provider gateway needs mutual_tls and takes no credential")


class ProviderRoute(Struct, frozen=True, omit_defaults=True):
    """A provider gateway's route: the upstream cluster to which it forwards one candidate's requests.

    Attributes:
        candidate_id: The candidate's stable ID. If another network has the same ID, it is prefixed with the
            topology's grid id and a slash, so that a gateway that does not tell networks apart matches
            neither.
        model: The name of a model or a tool.
    """

    candidate_id: str
    model: str
    cluster: Name
    kind: str = "inference_model"


class Peer(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A site that may call a provider gateway, with the DNS name or SHA-256 of its certificate."""

    site: str
    dns_name: str | None = None
    cert_digest: str | None = None

    def __post_init__(self) -> None:
        if not self.dns_name and not self.cert_digest:
            raise ValueError("a peer needs dns_name or cert_digest")


class Topology(Struct, frozen=True):
    """The upstream clusters, provider routes and allowed peers that the operator renders for a gateway.

    Only a provider gateway has `peers` and `routes`. If `grid_id` is set, the routes serve only that grid.

    Attributes:
        callers: The certificates of the sites in the clusters' `allowed_sites`. Unlike `peers`, this list
            admits nobody.
    """

    api_version: Literal["topology.grid.praxis.fast/v1alpha1"]
    network: str
    gateway: str
    clusters: tuple[Upstream, ...]
    routes: tuple[ProviderRoute, ...] = ()
    grid_id: str | msgspec.UnsetType = msgspec.UNSET
    peers: tuple[Peer, ...] | msgspec.UnsetType = msgspec.UNSET
    callers: tuple[Peer, ...] | msgspec.UnsetType = msgspec.UNSET

    def __post_init__(self) -> None:
        names = {cluster.name for cluster in self.clusters}
        if len(names) != len(self.clusters):
            raise ValueError("a cluster appears twice")
        if unknown := {route.cluster for route in self.routes} - names:
            raise ValueError(f"a route names the undefined cluster {min(unknown)}")


class _Stored(Topology, frozen=True):
    """A topology as its file stores it.

    Attributes:
        packed_routes: The routes that do not fit in the list.
    """

    packed_routes: str | msgspec.UnsetType = msgspec.UNSET


def upstream(**fields: object) -> Upstream:
    """Build an Upstream from *fields*, with the checks of `parse_topology`. Raises TopologyRejected."""
    try:
        return msgspec.convert(fields, Upstream)
    except msgspec.ValidationError as error:
        raise TopologyRejected(_describe(error)) from None


def parse_topology(data: bytes) -> Topology:
    """Parse a topology. Raises TopologyRejected."""
    if len(data) > MAX_BYTES:
        raise TopologyRejected(f"larger than {MAX_BYTES} bytes")
    try:
        stored = msgspec.structs.asdict(msgspec.json.decode(data.removeprefix(b"\xef\xbb\xbf"), type=_Stored))
        if packed := stored.pop("packed_routes"):
            stored["routes"] += _unpack_routes(packed)
        return Topology(**stored)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise TopologyRejected(_describe(error)) from None


def write_topology(topology: Topology) -> str:
    return msgspec.json.encode(topology).decode() + "\n"


def fit_topology(topology: Topology) -> tuple[str, int, int]:
    """Serialise a topology to fit in a ConfigMap, compressing or dropping routes if it is too large.

    Returns the text, the number of packed routes and the number of dropped routes.
    """
    text = write_topology(topology)
    return (text, 0, 0) if len(text.encode()) <= _MAX_WRITTEN_BYTES else _write_packed(topology)


@functools.lru_cache(maxsize=16)  # every reconcile writes it again
def _write_packed(topology: Topology) -> tuple[str, int, int]:
    """Serialise an oversized topology, listing as many routes as possible and compressing the rest.

    Routes that do not fit even when compressed are dropped. Returns the same tuple as `fit_topology`.
    """
    stored = _Stored(**{**msgspec.structs.asdict(topology), "routes": ()}, packed_routes="")
    room, routes = max(0, _MAX_WRITTEN_BYTES - len(write_topology(stored).encode())), topology.routes
    while routes:
        data = msgspec.json.encode(routes)
        packed_bytes = len(pack(data))
        if (share := min(room / packed_bytes, MAX_UNPACKED_BYTES / len(data))) >= 1:
            sizes = list(accumulate(len(msgspec.json.encode(each)) + 1 for each in routes))
            count = bisect_right(sizes, room - packed_bytes)
            packed = pack(msgspec.json.encode(routes[count:]))
            stored = msgspec.structs.replace(stored, routes=routes[:count], packed_routes=packed)
            break
        routes = routes[: int(len(routes) * min(share, 0.95))]
    return write_topology(stored), len(routes) - len(stored.routes), len(topology.routes) - len(routes)


def _unpack_routes(text: str) -> tuple[ProviderRoute, ...]:
    try:
        return msgspec.json.decode(unpack(text), type=tuple[ProviderRoute, ...])
    except (msgspec.MsgspecError, ValueError) as error:
        raise ValueError(f"packed_routes: {error}") from None


def _describe(error: Exception) -> str:
    """Shorten msgspec's message for a pattern mismatch, which quotes the whole pattern."""
    why, _, path = str(error).partition(" - at `$.")
    return f"{path.removesuffix('`')} is malformed" if "matching regex" in why else str(error)[:256]
