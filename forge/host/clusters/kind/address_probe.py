"""Test whether a KIND cluster's load-balancer addresses accept connections."""

import socket
from collections.abc import Sequence
from ipaddress import IPv4Interface, ip_address

from forge.host.clusters.kind import nodes
from forge.host.engine import Engine

_KUBELET_PORT = 10250
_CONNECT = ("timeout", "2", "bash", "-c", ': <"/dev/tcp/$0/$1"')


class AddressProbe:
    """Tests TCP connections to a KIND cluster's load-balancer addresses.

    It connects from the host if that has a route to the nodes, and otherwise from a node container.
    """

    def __init__(self, engine: Engine, cluster_nodes: Sequence[nodes.Node]) -> None:
        self._engine = engine
        self._node = next((node for node in cluster_nodes if node.role == "control-plane"), cluster_nodes[0])

    def is_pending(self, address: str, port: int) -> bool:
        """Return whether a load-balancer address still fails to accept connections.

        An address outside the nodes' networks is never dialed, and gives False.
        """
        for container in self._engine.inspect_containers([self._node.id]):
            for network in container.networks.values():
                if not (network.gateway and network.ip_address):
                    continue
                if (
                    ip_address(address)
                    not in IPv4Interface((network.gateway, network.ip_prefix_length)).network
                ):
                    continue
                if _host_connects(network.gateway, network.ip_address, _KUBELET_PORT):
                    return not _host_connects(network.gateway, address, port)
                return self._engine.exec(self._client_node().id, (*_CONNECT, address, str(port))).code != 0
        return False

    def _client_node(self) -> nodes.Node:
        """Return the node to connect from: another cluster's on the same network, or else our own.

        Another cluster is preferred, because a cluster reaches its own addresses before they are announced.
        """
        peers = (
            node
            for cluster in nodes.find(self._engine).values()
            for node in cluster
            if node.cluster != self._node.cluster
            and node.running
            and node.role == "control-plane"
            and node.marked_owner
            == self._node.marked_owner  # the network `kind` also has the user's clusters
        )
        return next((node for node in peers if set(node.networks) & set(self._node.networks)), self._node)


def _host_connects(gateway: str, address: str, port: int) -> bool:
    """Return whether this machine can connect to *address* from the container network's gateway address.

    Binding to the gateway address fails if the engine is in a VM, remote or rootless. That is intended: the
    connection would otherwise follow the default route to an unrelated host.
    """
    try:
        with socket.create_connection((address, port), 1.0, source_address=(gateway, 0)):
            return True
    except OSError:
        return False
