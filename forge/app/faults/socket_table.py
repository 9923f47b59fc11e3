"""Read the kernel's table of this machine's connections, and tell which of them are new.

A closed connection stays in the table for a minute, in the state TIME_WAIT. On localhost, Linux may give the
same two ports to another connection after a second. Only the renewed timer then shows that there was one.
"""

import math
import socket
import struct
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen

type Endpoint = tuple[str, int]
type Connection = frozenset[Endpoint]
type Known = Mapping[Connection, float]
"""The latest time at which each connection will have left the table. It is infinite if that is unknown."""

_TIME_WAIT = "06"
_TICKS_PER_S = 100
_ROUNDING_S = 0.1


class SocketTable(Frozen):
    """This machine's connections, each as its local and its remote end.

    Attributes:
        timers: The seconds for which each closed connection stays in the table. Only Linux tells.
        read_between: The monotonic times before and after the timers were read.
    """

    open: frozenset[tuple[Endpoint, Endpoint]]
    closed: frozenset[tuple[Endpoint, Endpoint]]
    timers: Mapping[Connection, float]
    read_between: tuple[float, float]

    def as_known(self) -> dict[Connection, float]:
        """Return a baseline for `new_since`: each connection, with the time at which it leaves the table."""
        known = dict.fromkeys(map(frozenset, self.open | self.closed), math.inf)
        for connection in known.keys() & self.timers.keys() - set(map(frozenset, self.open)):
            known[connection] = self.read_between[1] + self.timers[connection] + _ROUNDING_S
        return known

    def new_since(self, known: Known) -> set[Connection]:
        """Return the connections that are not *known*, or that have reused the ports of a closed one."""
        new = {one for one in map(frozenset, self.open) if known.get(one) != math.inf}
        for one in map(frozenset, self.closed):
            is_renewed = one in self.timers and self.read_between[0] + self.timers[one] > known.get(one, 0)
            if one not in known or is_renewed:
                new.add(one)
        return new


def read_socket_table() -> SocketTable | None:
    """Return this machine's network connections, or None if they cannot be read.

    On macOS, for example, only root may read them.
    """
    with IMPORT_LOCK:
        import psutil

    try:
        sockets = psutil.net_connections("inet")
    except psutil.Error, OSError:
        return None
    is_open = set()
    is_closed = set()
    for one in sockets:
        if one.laddr and one.raddr:
            ends = (endpoint_of(*one.laddr), endpoint_of(*one.raddr))
            if one.status == psutil.CONN_TIME_WAIT:
                is_closed.add(ends)
            else:
                is_open.add(ends)
    began = time.monotonic()
    timers = dict(_timers())
    return SocketTable(frozenset(is_open), frozenset(is_closed), timers, (began, time.monotonic()))


def endpoint_of(address: str, port: int) -> Endpoint:
    return address.removeprefix("::ffff:"), port


def endpoints_since(before: SocketTable | None, now: SocketTable | None) -> set[Endpoint] | None:
    """Return the (address, port) ends of the connections that are open, or were made since *before*.

    Both ends are returned, because only the side that closes first keeps its entry in the socket table.
    Return None if the table cannot be read.
    """
    if now is None:
        return None
    return set[Endpoint]().union(*now.open, *now.new_since(before.as_known() if before else {}))


def _timers() -> Iterator[tuple[Connection, float]]:
    """Yield each closed connection whose timer still runs, with its seconds. psutil leaves them out."""
    for name, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        try:
            rows = Path("/proc/net", name).read_text("ascii").splitlines()[1:]
        except OSError:
            continue
        for row in rows:
            _, local, remote, state, _, timer, *_ = row.split()
            ticks = int(timer.partition(":")[2], 16)
            if state == _TIME_WAIT and ticks:
                yield frozenset((_endpoint(local, family), _endpoint(remote, family))), ticks / _TICKS_PER_S


def _endpoint(text: str, family: socket.AddressFamily) -> Endpoint:
    """Parse ADDRESS:PORT in hexadecimal, where the address consists of words in the machine's byte order."""
    address, _, port = text.partition(":")
    words = struct.unpack(f">{len(address) // 8}I", bytes.fromhex(address))
    return endpoint_of(socket.inet_ntop(family, struct.pack(f"={len(words)}I", *words)), int(port, 16))
