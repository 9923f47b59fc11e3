"""Mark the lab's own connections, so that network faults against this machine do not affect them.

A network fault with the peer `host` disrupts traffic to and from programs on this machine, such as a test.
Forge's health checks run on the same machine, and so do all services of the embedded runtime, but the fault
must not affect them.
"""

import secrets
import socket
from pathlib import Path
from typing import Final

LAB_TTL: Final = 200
"""The time to live that marks the lab's packets on the loopback interface. No system uses it by default."""

PROBE_PORTS: Final = range(0xFF00, 0x10000)
"""Source ports for health checks. A fault between a container and this machine lets these ports through."""


def mark_as_lab(own: socket.socket) -> None:
    """Give a socket's packets the IP time to live that marks them as the lab's own traffic.

    On the embedded runtime, network faults against other programs on this machine (the peer `host`) skip such
    packets.
    """
    own.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, LAB_TTL)
    if own.family == socket.AF_INET6:
        own.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, LAB_TTL)


def bind_to_probe_port(own: socket.socket) -> None:
    """Bind a health check's socket to one of the source ports that are reserved for probes.

    A network fault between a container and this machine (the peer `host`) lets those ports through. Raises
    OSError.
    """
    # A closed connection stays in TIME_WAIT for a minute. Without SO_REUSEADDR, frequent probes would use up
    # the 256 ports.
    own.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    own.bind(("", secrets.choice(PROBE_PORTS)))


def are_probe_ports_reserved() -> bool:
    """Whether the kernel never picks one of PROBE_PORTS as an ordinary client's source port.

    A client with such a port would look like a health check, and escape a fault with the peer `host`.
    """
    try:
        highest = Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[1]
        reserved = Path("/proc/sys/net/ipv4/ip_local_reserved_ports").read_text().strip()
    except OSError:
        return True  # Linux's default range ends at 60999
    for part in filter(None, reserved.split(",")):
        first, _, last = part.partition("-")
        if int(first) <= PROBE_PORTS[0] and int(last or first) >= PROBE_PORTS[-1]:
            return True
    return int(highest) < PROBE_PORTS[0]
