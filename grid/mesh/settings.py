"""The operator's process-level gossip settings."""

from praxis_frozen import Frozen


class GatewayService(Frozen):
    """The Service and port through which other sites reach the local gateway."""

    namespace: str
    name: str
    port: int


class MeshSettings(Frozen):
    """The gossip bind address and related settings.

    advertise: the address given to peers; empty uses the bind address.
    gateway: None if the site has no gateway.
    pod: our Pod's name; empty outside a cluster.
    faults: enable fault injection on the admin port, for tests.
    service: a Service in our namespace whose load balancer address to advertise instead of the bind address.
    """

    host: str = "127.0.0.1"
    port: int = 7946
    advertise: str = ""
    gateway: GatewayService | None = None
    pod: str = ""
    faults: bool = False
    service: str = ""
