"""Template values that exist only once parts of the lab have been created."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class ClusterAddresses:
    """The API URL, addresses and CA with which other members of the lab network reach a cluster.

    Attributes:
        server: Its API's URL.
        ca: PEM, empty for a public CA.
    """

    server: str
    api_address: str
    node_addresses: tuple[str, ...]
    ca: str


@dataclass(frozen=True, slots=True)
class RuntimeFacts:
    """The runtime values currently available to templates.

    Attributes:
        captures: Cluster -> key -> value.
        pools: Cluster -> load-balancer range as `first-last`.
        fingerprints, previous: Leaf -> hex SHA-256 of its current and previous certificate.
        addresses: Service -> lab network address.
        secrets: Name -> hex SHA-256 of the value.
        authorities: Name -> its ca.crt.
        cluster: Looks one up, giving None while it is not up.
    """

    captures: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    pools: Mapping[str, str] = field(default_factory=dict)
    fingerprints: Mapping[str, str] = field(default_factory=dict)
    previous: Mapping[str, str] = field(default_factory=dict)
    addresses: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict)
    authorities: Mapping[str, str] = field(default_factory=dict)
    cluster: Callable[[str], ClusterAddresses | None] = field(default=lambda _: None, compare=False)
