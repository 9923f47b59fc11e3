"""The lab network, routes between clusters, and forwarded ports."""

from dataclasses import dataclass, field

from forge.plan.resources.fields import HASHED_IF_SET
from forge.plan.resources.services import (
    PortBinding,
)
from praxis_frozen import Frozen


class NetworkResource(Frozen):
    """The lab network.

    Attributes:
        subnet: The network's CIDR. On the embedded runtime, this is a range of loopback addresses.
        dynamic: The range from which the engine assigns addresses; None for the whole subnet.
        ipv6: True if the network also gets an IPv6 subnet.
    """

    name: str
    subnet: str
    dynamic: str | None = None
    ipv6: bool = field(default=False, metadata=HASHED_IF_SET)


class FlatMember(Frozen):
    """A cluster of a flat network, with the CIDRs of its pods and Services."""

    name: str
    pods: str
    services: str


class RoutesResource(Frozen):
    """The IP routes from one cluster to the pods and Services of the other clusters on its flat network.

    Attributes:
        subnet, zone: The lab's subnet and DNS zone.
        has_cni: True if the cluster has kind's default CNI, so that pods can run before any step has run.
    """

    own: FlatMember
    peers: tuple[FlatMember, ...]
    subnet: str
    zone: str
    has_cni: bool


@dataclass(frozen=True, slots=True)
class ServiceTarget:
    """A TCP port of a Kubernetes Service.

    Attributes:
        namespace: The Service's namespace, or None for that of the kubeconfig context.
        port: The port's number or name, or None for the Service's only port.
        direct: True if the Service's pods listen on this machine, as those of an embedded cluster do.
    """

    cluster: str
    service: str
    namespace: str | None = None
    port: int | str | None = None
    direct: bool = False

    def __str__(self) -> str:
        name = "/".join(filter(None, (self.cluster, self.namespace, self.service)))
        return f"{name}:{self.port}" if self.port else name


class ForwardResource(Frozen):
    """A port forward: a port of this machine that leads to a Kubernetes Service."""

    name: str
    target: ServiceTarget
    bind: str
    port: int

    @property
    def endpoint(self) -> str:
        return PortBinding(self.bind, self.port, 0).endpoint
