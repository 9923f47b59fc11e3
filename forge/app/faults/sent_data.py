"""Find the addresses to which a test has sent data since a fault began.

Two sources show that. The kernel counts the packets of each socket that this process holds. Its socket table
also lists the new connections of other programs, such as a client that the test runs, and keeps a closed one
for a minute.
"""

import socket
import struct
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

from forge.app.faults.entrances import Endpoint, SocketTable, endpoint_of, read_socket_table
from forge.frozen import Frozen
from forge.threads import IMPORT_LOCK

type _Ends = tuple[Endpoint, Endpoint]
_DATA_PACKETS = struct.Struct("=156xI")  # tcpi_data_segs_out of Linux's tcp_info


class SentData(Frozen):
    """Where data from this machine has gone.

    Attributes:
        by_this_process: The servers to which this process has sent data, on a connection that is still open.
        new: Both ends of each other new connection on localhost or from it. Any program may have made it.
    """

    by_this_process: frozenset[Endpoint]
    new: frozenset[Endpoint]


class SendWatch:
    """Watches this machine's connections from its creation on.

    Attributes:
        table: The socket table at that time, or None if it cannot be read.
    """

    def __init__(self) -> None:
        self.table = read_socket_table()
        self._known = _connections(self.table)
        self._packets = _data_packets()

    @contextmanager
    def looking_away(self) -> Iterator[None]:
        """Ignore the connections that begin during the block, such as those of Forge's health checks."""
        before = _connections(read_socket_table())
        try:
            yield
        finally:
            self._known |= _connections(read_socket_table()) - before

    def has_closed_one(self) -> bool:
        """Whether this process has closed an older connection, whose packets can no longer be counted."""
        return bool(self._packets.keys() - _data_packets().keys())

    def read(self) -> SentData:
        packets = _data_packets()
        sent = {ends[1] for ends, count in packets.items() if count > self._packets.get(ends, 0)}
        new: set[Endpoint] = set()
        for ends in _connections(read_socket_table()) - self._known - set(map(frozenset, packets)):
            # An embedded service connects from an address of its own.
            if any(address in ("127.0.0.1", "::1") for address, _ in ends):
                new |= ends
        return SentData(frozenset(sent), frozenset(new))


def _connections(table: SocketTable | None) -> set[frozenset[Endpoint]]:
    return set(map(frozenset, table.open | table.closed)) if table else set()


def _data_packets() -> Mapping[_Ends, int]:
    """Return how many packets with data each TCP connection of this process has sent. Only Linux tells."""
    if sys.platform != "linux":
        return {}
    with IMPORT_LOCK:
        import psutil

    counts = {}
    for one in psutil.Process().net_connections("tcp"):
        if one.raddr:
            with suppress(OSError, struct.error):  # another thread has closed the socket
                counts[endpoint_of(*one.laddr), endpoint_of(*one.raddr)] = _packets_of(one.fd, one.family)
    return counts


def _packets_of(descriptor: int, family: socket.AddressFamily) -> int:
    # SOCK_NONBLOCK keeps Python from applying a default timeout, which would change the test's own socket.
    borrowed = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK, 0, descriptor)
    try:
        info = borrowed.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _DATA_PACKETS.size)
    finally:
        borrowed.detach()
    return int(_DATA_PACKETS.unpack(info)[0])
