"""Allocate loopback addresses to pods. No I/O.

Allocation is round-robin, so a released address, which clients may still hold, is reused as late as possible.
The first address of the range is reserved for the node.
"""

import contextlib
import ipaddress
from collections.abc import Container


def node_address(cidr: str, host: str = "") -> str:
    """Return the Node's IP address, which is normally the first address of the pod range *cidr*.

    If the API server's *host* is an IP address other than a loopback or wildcard one, that is used instead.
    """
    with contextlib.suppress(ValueError):
        address = ipaddress.ip_address(host)
        if not address.is_loopback and not address.is_unspecified:
            return host
    return str(ipaddress.IPv4Network(cidr)[1])


def next_address(cidr: str, taken: Container[str], last: str = "") -> str | None:
    """Return the next free pod IP in *cidr* after *last*, wrapping around, or None if the range is full."""
    network = ipaddress.IPv4Network(cidr)
    usable = network.num_addresses - 3  # minus the network, node and broadcast addresses
    if usable <= 0:
        return None
    begin = 0
    if last and ipaddress.IPv4Address(last) in network:
        begin = int(ipaddress.IPv4Address(last)) - int(network[2]) + 1
    for step in range(usable):
        address = str(network[2 + (begin + step) % usable])
        if address not in taken:
            return address
    return None
