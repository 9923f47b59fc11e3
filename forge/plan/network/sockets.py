"""Find a server's listening ports and inbound connections among its TCP sockets. No I/O."""

from collections.abc import Collection, Iterable
from ipaddress import ip_address
from typing import Final

from forge.socket_tables import ESTABLISHED, LISTENING, SYN_RECEIVED, TIME_WAIT, TcpSocket, parse_tables

__all__ = [
    "ESTABLISHED",
    "LISTENING",
    "SYN_RECEIVED",
    "TIME_WAIT",
    "TcpSocket",
    "inbound",
    "listening_ports",
    "parse_tables",
]

_DOCKER_RESOLVER: Final = "127.0.0.11"
"""The address of Docker's DNS server in each container. Its socket is not one of the service's."""


def listening_ports(sockets: Iterable[TcpSocket]) -> set[int]:
    return {one.port for one in sockets if one.state == LISTENING and one.address != _DOCKER_RESOLVER}


def inbound(sockets: Collection[TcpSocket]) -> list[TcpSocket]:
    """Return the connections that others have made to the listening ports, open or recently closed.

    *sockets* are those of one network namespace. Connections within it, such as a health check's, are left
    out.
    """
    ports = listening_ports(sockets)
    found = []
    for one in sockets:
        if one.state == LISTENING or one.port not in ports:
            continue
        if one.remote_address != one.address and not ip_address(one.remote_address).is_loopback:
            found.append(one)
    return found
