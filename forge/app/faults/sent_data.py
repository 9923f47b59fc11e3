"""Find the addresses to which a test has sent data since a fault began.

Two sources show that. The kernel counts the packets of each socket that this process holds. Its socket table
also lists the new connections of other programs, such as a client that the test runs, and keeps a closed one
for a minute.
"""

import fcntl
import os
import socket
import struct
import sys
import threading
import weakref
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

from forge.app.faults.socket_table import Endpoint, endpoint_of, read_socket_table
from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen

type _Ends = tuple[Endpoint, Endpoint]
_DATA_PACKETS = struct.Struct("=156xI")  # tcpi_data_segs_out of Linux's tcp_info
_POLL_S = 0.01
"""The longest delay of a connection's end, once the test has closed it."""


class SentData(Frozen):
    """Where data from this machine has gone.

    Attributes:
        by_this_process: The servers to which this process has sent data on an older or an open connection.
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
        self._known = self.table.as_known() if self.table else {}
        self._packets = _data_packets()
        self._at_close: dict[_Ends, int] = {}
        self._ended = threading.Event()
        weakref.finalize(self, self._ended.set)
        if held := list(_hold_connections()):
            threading.Thread(
                target=_count_at_close, args=(held, self._at_close, self._ended), daemon=True
            ).start()

    @contextmanager
    def looking_away(self) -> Iterator[None]:
        """Ignore the connections that begin during the block, such as those of Forge's health checks."""
        before = read_socket_table()
        try:
            yield
        finally:
            if before and (after := read_socket_table()):
                known = after.as_known()
                self._known |= {one: known[one] for one in after.new_since(before.as_known())}

    def close(self) -> None:
        """Release the older connections, because the fault has ended."""
        self._ended.set()

    def read(self) -> SentData:
        packets = dict(_data_packets())
        packets = self._at_close | packets
        sent = {ends[1] for ends, count in packets.items() if count > self._packets.get(ends, 0)}
        new: set[Endpoint] = set()
        table = read_socket_table()
        connections = table.new_since(self._known) if table else set()
        for ends in connections - set(map(frozenset, packets)):
            # An embedded service connects from an address of its own.
            if any(address in ("127.0.0.1", "::1") for address, _ in ends):
                new |= ends
        return SentData(frozenset(sent), frozenset(new))


def _own_sockets() -> list[tuple[_Ends, int, socket.AddressFamily]]:
    """Return the ends, descriptor and family of this process's TCP connections. Only Linux counts packets."""
    if sys.platform != "linux":
        return []
    with IMPORT_LOCK:
        import psutil

    found = []
    for one in psutil.Process().net_connections("tcp"):
        if one.raddr:
            found.append(((endpoint_of(*one.laddr), endpoint_of(*one.raddr)), one.fd, one.family))
    return found


def _data_packets() -> Mapping[_Ends, int]:
    """Return how many packets with data each TCP connection of this process has sent."""
    counts = {}
    for ends, descriptor, family in _own_sockets():
        with suppress(OSError, struct.error):  # another thread has closed the socket
            counts[ends] = _packets_of(descriptor, family)
    return counts


class _Held(Frozen):
    """A connection with a second descriptor, because the kernel drops its counters with the last one."""

    ends: _Ends
    family: socket.AddressFamily
    original: int
    copy: int

    def is_closed(self) -> bool:
        try:
            return not os.path.sameopenfile(self.original, self.copy)
        except OSError:
            return True


def _hold_connections() -> Iterator[_Held]:
    for ends, descriptor, family in _own_sockets():
        with suppress(OSError):
            # The copy gets a higher number, so that another watch finds the original first.
            yield _Held(
                ends, family, descriptor, fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, descriptor + 1)
            )


def _count_at_close(held: list[_Held], counts: dict[_Ends, int], ended: threading.Event) -> None:
    """Note each connection's packets as the test closes it, and then let it end."""
    while held:
        is_last = ended.wait(_POLL_S)
        for one in [one for one in held if is_last or one.is_closed()]:
            with suppress(OSError, struct.error):
                counts[one.ends] = _packets_of(one.copy, one.family)
            os.close(one.copy)
            held.remove(one)


def _packets_of(descriptor: int, family: socket.AddressFamily) -> int:
    # SOCK_NONBLOCK keeps Python from applying a default timeout, which would change the test's own socket.
    borrowed = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK, 0, descriptor)
    try:
        info = borrowed.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _DATA_PACKETS.size)
    finally:
        borrowed.detach()
    return int(_DATA_PACKETS.unpack(info)[0])
