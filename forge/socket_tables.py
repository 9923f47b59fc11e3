"""Parse Linux's tables of sockets, such as /proc/net/tcp. No I/O."""

import re
import struct
from ipaddress import IPv6Address, ip_address
from typing import Final

from praxis_frozen import Frozen

ESTABLISHED: Final = 1
SYN_RECEIVED: Final = 3
TIME_WAIT: Final = 6
LISTENING: Final = 10

_ROW: Final = re.compile(r"\s*\d+: (\w+:\w+) (\w+:\w+) (\w+)(?:(?:\s+\S+){5}\s+(\d+))?")
"""Matches a row's local end, remote end, state and inode."""


class TcpSocket(Frozen):
    """One row of /proc/net/tcp, tcp6, udp or udp6. An IPv4-mapped address is given as IPv4.

    Attributes:
        inode: The socket's inode, or 0 if no process holds it, because it is closed or not yet accepted.
    """

    address: str
    port: int
    remote_address: str
    remote_port: int
    state: int
    inode: int

    @property
    def local(self) -> tuple[str, int]:
        return self.address, self.port

    @property
    def remote(self) -> tuple[str, int]:
        return self.remote_address, self.remote_port

    @property
    def is_open(self) -> bool:
        """Whether the remote end can still be waiting for an answer on this connection."""
        return self.state in (ESTABLISHED, SYN_RECEIVED) or bool(self.inode)


def parse_tables(text: str) -> list[TcpSocket]:
    """Return the sockets in the text of /proc/net/tcp and tcp6. Other lines are ignored."""
    sockets = []
    for line in text.splitlines():
        if row := _ROW.match(line):
            local, remote, state, inode = row.groups("0")
            sockets.append(TcpSocket(*_endpoint(local), *_endpoint(remote), int(state, 16), int(inode)))
    return sockets


def _endpoint(text: str) -> tuple[str, int]:
    digits, _, port = text.partition(":")
    # The kernel prints each 32-bit word of an address as a number in its own byte order.
    words = [int(digits[at : at + 8], 16) for at in range(0, len(digits), 8)]
    return address_text(struct.pack(f"={len(words)}I", *words)), int(port, 16)


def address_text(packed: bytes) -> str:
    """Format the 4 or 16 bytes of an address. An IPv4-mapped address is given as IPv4."""
    address = ip_address(packed)
    return str((isinstance(address, IPv6Address) and address.ipv4_mapped) or address)
