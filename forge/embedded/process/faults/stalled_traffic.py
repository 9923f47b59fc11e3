"""Notice the traffic that a partition stops in the kernel, where no relay reads it."""

import fcntl
import os
import socket
import struct
import termios
from collections.abc import Iterable

from forge.embedded.process.relays.peer_connection import discarded_packets


class StalledTraffic:
    """Compares the discarded packets and the waiting bytes of sockets from one look to the next."""

    def __init__(self) -> None:
        self._counts: dict[int, int] | None = None  # by inode

    def has_grown(
        self,
        listeners: Iterable[socket.socket],
        relayed: Iterable[socket.socket],
        cut: Iterable[socket.socket],
    ) -> bool:
        """Look again, and return whether more traffic has stalled since the last look. Raises OSError.

        Args:
            listeners: Sockets that discard attempts to connect.
            relayed: A relay's sockets, whose input is discarded or left unread.
            cut: A service's own sockets, whose input is discarded, and whose output is not acknowledged.
        """
        counts = {_inode(one): discarded_packets(one) for one in listeners}
        counts |= {_inode(one): discarded_packets(one) + _queued(one, termios.FIONREAD) for one in relayed}
        counts |= {_inode(one): discarded_packets(one) + _queued(one, termios.TIOCOUTQ) for one in cut}
        before = counts if self._counts is None else self._counts
        self._counts = counts
        return any(count > before.get(inode, 0) for inode, count in counts.items())


def _inode(own: socket.socket) -> int:
    return os.fstat(own.fileno()).st_ino


def _queued(own: socket.socket, request: int) -> int:
    count: int = struct.unpack("i", fcntl.ioctl(own, request, bytes(4)))[0]
    return count
