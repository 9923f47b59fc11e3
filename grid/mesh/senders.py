"""Choose the socket that a gossip datagram leaves from.

Peers answer at the advertised port, and a NAT router or a stateful firewall lets an answer in only at the
port that asked. So datagrams leave from the listening socket, unless that would change their source address:
a socket on loopback, on another interface or of the other IP family may not reach the peer.

A Pod always uses an unbound socket. Its port belongs to a Service, and a node's connection tracking could
take peers' datagrams for answers, and keep sending them to a replica that no longer leads.
"""

import ipaddress
import socket

from grid.mesh.addresses import HostPort


class Senders:
    """Sends each gossip datagram from the listening socket or from an unbound one.

    Args:
        listener: The listening socket, which the caller must close, or None to send from unbound sockets
            only.
    """

    def __init__(self, listener: socket.socket | None) -> None:
        self._listener = listener
        self._unbound: dict[int, socket.socket] = {}

    def send(self, datagram: bytes, destination: HostPort) -> None:
        """Send without blocking. Raises OSError."""
        family = socket.AF_INET6 if ":" in destination[0] else socket.AF_INET
        listener = self._listener
        if listener is not None and listener.family == family and _is_on_route(listener, destination):
            listener.sendto(datagram, destination)
            return
        if family not in self._unbound:
            self._unbound[family] = socket.socket(family, socket.SOCK_DGRAM)
            self._unbound[family].settimeout(0)
        self._unbound[family].sendto(datagram, destination)

    def close(self) -> None:
        for sender in self._unbound.values():
            sender.close()


def _is_on_route(listener: socket.socket, destination: HostPort) -> bool:
    """Return whether the listening socket's IP address is a suitable source for sending to *destination*.

    A wildcard address always is, and a loopback address only for a loopback destination. Any other must be
    the source address that the kernel would choose.
    """
    bound = ipaddress.ip_address(listener.getsockname()[0])
    if bound.is_unspecified:
        return True
    if bound.is_loopback:
        return ipaddress.ip_address(destination[0]).is_loopback
    with socket.socket(listener.family, socket.SOCK_DGRAM) as lookup:
        lookup.connect(destination)  # finds the route, and sends nothing
        return ipaddress.ip_address(lookup.getsockname()[0]) == bound
