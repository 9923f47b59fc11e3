"""Template values that exist only once parts of the lab have been created."""

from collections.abc import Callable, Mapping
from dataclasses import field

from praxis_frozen import Frozen


class ClusterAddresses(Frozen):
    """The API URL, addresses and CA with which other members of the lab network reach a cluster.

    Attributes:
        server: The URL of the cluster's API server.
        ca: The API server's CA certificate as PEM, or empty if a public CA signed its certificate.
    """

    server: str
    api_address: str
    node_addresses: tuple[str, ...]
    ca: str


class RuntimeFacts(Frozen):
    """The runtime values currently available to templates.

    Attributes:
        captures: Cluster -> key -> value.
        pools: Cluster -> the ranges of its load-balancer pool.
        fingerprints, previous: Certificate name -> hex SHA-256 of its current and of its previous version.
        addresses: Service -> lab network address.
        secrets: Generated secret's name -> hex SHA-256 of its value.
        authorities: Certificate authority's name -> the content of its ca.crt.
        cluster: Returns a cluster's addresses by its name, or None while the cluster is not up.
    """

    captures: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    pools: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    fingerprints: Mapping[str, str] = field(default_factory=dict)
    previous: Mapping[str, str] = field(default_factory=dict)
    addresses: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict)
    authorities: Mapping[str, str] = field(default_factory=dict)
    cluster: Callable[[str], ClusterAddresses | None] = field(default=lambda _: None, compare=False)
