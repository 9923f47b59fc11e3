"""Socket-level helpers for asyncio transports and servers."""

import asyncio
import os
import select
import socket
import ssl
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, Protocol

from edge.wire.handler import Peer

_MAX_BACKLOG: Final = 4096
# Seconds of silence before the first keep-alive packet, seconds between them, and how many may go unanswered.
_KEEPALIVE: Final = (("TCP_KEEPIDLE", 10), ("TCP_KEEPINTVL", 5), ("TCP_KEEPCNT", 4))
_URGENT_KEEPALIVE: Final = (("TCP_KEEPIDLE", 1), ("TCP_KEEPINTVL", 1), ("TCP_USER_TIMEOUT", 5000))


class BufferedConnection(Protocol):
    """The methods of asyncio.BufferedProtocol that client and upstream connections implement."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None: ...
    def get_buffer(self, sizehint: int) -> memoryview: ...
    def buffer_updated(self, nbytes: int) -> None: ...
    def eof_received(self) -> bool | None: ...
    def connection_lost(self, exc: Exception | None) -> None: ...
    def pause_writing(self) -> None: ...
    def resume_writing(self) -> None: ...


class DirectReadProtocol(asyncio.BufferedProtocol):
    """A protocol that reads straight into a connection's own buffer, to avoid a copy.

    It replaces the connection's protocol only during a large read, since it is slower for small ones.
    """

    __slots__ = ("_connection",)

    def __init__(self, connection: BufferedConnection) -> None:
        self._connection = connection

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._connection.get_buffer(sizehint)

    def buffer_updated(self, nbytes: int) -> None:
        self._connection.buffer_updated(nbytes)

    def eof_received(self) -> bool | None:
        return self._connection.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self._connection.connection_lost(exc)

    def pause_writing(self) -> None:
        self._connection.pause_writing()

    def resume_writing(self) -> None:
        self._connection.resume_writing()


def reset_on_close(transport: asyncio.Transport) -> None:
    """Set SO_LINGER so that closing *transport* sends a TCP reset instead of a FIN.

    A client could take a clean close for the end of a complete response body.
    """
    with suppress(OSError):
        sock = transport.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def notice_vanished_peer(transport: asyncio.Transport, *, is_urgent: bool = False) -> None:
    """Turn on TCP keep-alive, so that a connection ends if its host vanishes, as in a loss of power.

    That takes 30 s, or 5 s if *is_urgent*. A server that is only slow still acknowledges.
    """
    with suppress(OSError):
        sock = transport.get_extra_info("socket")
        if sock is None:
            return
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _URGENT_KEEPALIVE if is_urgent else _KEEPALIVE:
            if hasattr(socket, name):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def peer_of(transport: asyncio.Transport) -> Peer:
    """Return the peer's address and TLS certificate."""
    name = transport.get_extra_info("peername")
    address, port = (str(name[0]), int(name[1])) if isinstance(name, tuple) else ("", 0)
    tls = transport.get_extra_info("ssl_object")
    if tls is None:
        return Peer(address, port)
    return Peer(address, port, secure=True, certificate=tls.getpeercert(binary_form=True))


def readable_poll(transport: asyncio.Transport) -> Callable[[int], object]:
    """Return a poll function that, called with 0, reports pending data or EOF while *transport* is open.

    Either one makes an idle connection unusable.
    """
    poll = select.poll()
    poll.register(transport.get_extra_info("socket").fileno(), select.POLLIN)
    return poll.poll


def describe_error(error: Exception) -> str:
    """Describe a connection error for the log; never send this to clients."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return error.verify_message
    if isinstance(error, ssl.SSLError):
        if error.reason == "WRONG_VERSION_NUMBER":
            return "no TLS is spoken there"
        return (error.reason or "TLS failed").replace("_", " ").lower()
    if isinstance(error, TimeoutError):
        return "not in time"
    return (error.strerror if isinstance(error, OSError) else None) or str(error) or type(error).__name__


def duplicate_sockets(server: asyncio.Server) -> list[socket.socket]:
    """Duplicate the listening sockets of *server*, so that they stay open after it closes."""
    untyped: Any = server  # socket types differ between loops, but all have fileno()
    return [socket.socket(fileno=os.dup(each.fileno())) for each in untyped.sockets]


def close_and_accept_backlog(server: asyncio.Server) -> list[socket.socket]:
    """Close a listening *server*, and return the accepted sockets of the connections in its backlog.

    Closing the server alone would reset those connections and lose their requests.
    """
    duplicates = duplicate_sockets(server)
    found: list[socket.socket] = []
    server.close()
    for sock in duplicates:
        with sock, suppress(OSError):
            sock.settimeout(0)
            while len(found) < _MAX_BACKLOG:  # new arrivals must not keep this loop running
                found.append(sock.accept()[0])
    return found
