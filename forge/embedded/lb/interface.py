"""Add load-balancer addresses to a network interface so that other hosts can reach them.

The kernel then answers ARP for them, in place of MetalLB's speaker. This uses rtnetlink (RFC 3549,
linux/rtnetlink.h, linux/if_addr.h) because a node image may lack `ip`.
"""

import os
import socket
import struct
from collections.abc import Iterable
from dataclasses import dataclass, field

_NEW, _DELETE = 20, 21
_REQUEST, _ACK, _REPLACE, _CREATE = 0x1, 0x4, 0x100, 0x400
_ERROR = 2
_ADDRESS, _LOCAL = 1, 2
_HEADER = struct.Struct("=IHHII")
_PREFIX_LENGTH = 32
"""The prefix length of each added address. A /32 adds no subnet route."""


@dataclass(slots=True)
class NetworkInterface:
    """A network interface and the addresses that we added to it."""

    name: str
    held: set[str] = field(default_factory=set)

    def hold(self, wanted: Iterable[str]) -> dict[str, str]:
        """Add the *wanted* IP addresses to the interface, and remove others that this object added.

        Returns an error message for each address that could not be added. Errors in removal are ignored.
        """
        kept, failed = set(wanted), {}
        for address in sorted(self.held - kept):
            self.held.discard(address)
            _send(_DELETE, 0, self.name, address)  # fails harmlessly if it is already gone
        for address in sorted(kept - self.held):
            problem = _send(_NEW, _CREATE | _REPLACE, self.name, address)
            if problem:
                failed[address] = problem
            else:
                self.held.add(address)
        return failed


def _send(kind: int, flags: int, interface: str, address: str) -> str:
    """Send one netlink request and return its error message, or ""."""
    try:
        index = socket.if_nametoindex(interface)
    except OSError:
        # Python's own message for this error differs between versions.
        return f"{interface}: no interface with this name"
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
            kernel.bind((0, 0))
            kernel.send(request(kind, flags, index, address))
            return parse_ack(kernel.recv(4096))
    except OSError as error:
        return f"{interface}: {error.strerror or error}"


def request(kind: int, flags: int, index: int, address: str) -> bytes:
    """Encode the netlink message that adds or deletes an IPv4 address."""
    raw = socket.inet_aton(address)
    body = struct.pack("=BBBBI", socket.AF_INET, _PREFIX_LENGTH, 0, 0, index)
    for attribute in (_LOCAL, _ADDRESS):
        body += struct.pack("=HH", 4 + len(raw), attribute) + raw
    return _HEADER.pack(_HEADER.size + len(body), kind, _REQUEST | _ACK | flags, 1, 0) + body


def parse_ack(message: bytes) -> str:
    """Return the error in a netlink acknowledgement, or "" on success."""
    _, kind, _, _, _ = _HEADER.unpack_from(message)
    if kind != _ERROR:
        return f"unexpected netlink message of type {kind}"
    (code,) = struct.unpack_from("=i", message, _HEADER.size)
    return os.strerror(-code) if code else ""
