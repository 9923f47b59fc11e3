"""What a transport can be asked or told beyond reading and writing: who is there, is it still, end it
hard."""

from __future__ import annotations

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

_MOST_WAITING: Final = 4096


class Inner(Protocol):
    """What asyncio asks of a buffered protocol, as our connections are to whoever reads for them."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None: ...
    def get_buffer(self, sizehint: int) -> memoryview: ...
    def buffer_updated(self, nbytes: int) -> None: ...
    def eof_received(self) -> bool | None: ...
    def connection_lost(self, exc: Exception | None) -> None: ...
    def pause_writing(self) -> None: ...
    def resume_writing(self) -> None: ...


class InPlace(asyncio.BufferedProtocol):
    """Takes a connection's place while much is read, so that it is copied once. For small reads that costs
    more than it saves: a transport asks for the place each time."""

    __slots__ = ("_connection",)

    def __init__(self, connection: Inner) -> None:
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
    """Let the end of this connection be seen as an error: a close in order would say that the body is
    whole."""
    with suppress(OSError):
        sock = transport.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def peer_of(transport: asyncio.Transport) -> Peer:
    """Who is at the other end, as far as the socket and TLS can say."""
    name = transport.get_extra_info("peername")
    address, port = (str(name[0]), int(name[1])) if isinstance(name, tuple) else ("", 0)
    tls = transport.get_extra_info("ssl_object")
    if tls is None:
        return Peer(address, port)
    return Peer(address, port, secure=True, certificate=tls.getpeercert(binary_form=True))


def unread(transport: asyncio.Transport) -> Callable[[int], object]:
    """Asked with 0, whether bytes or an end of stream lie unread now; on an idle connection either means that
    it is no longer good. For as long as *transport* is open."""
    poll = select.poll()
    poll.register(transport.get_extra_info("socket").fileno(), select.POLLIN)
    return poll.poll


def in_words(error: Exception) -> str:
    """Why there was no connection, for whoever runs the gateway; never for clients."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return error.verify_message
    if isinstance(error, ssl.SSLError):
        if error.reason == "WRONG_VERSION_NUMBER":
            return "no TLS is spoken there"
        return (error.reason or "TLS failed").replace("_", " ").lower()
    if isinstance(error, TimeoutError):
        return "not in time"
    return (error.strerror if isinstance(error, OSError) else None) or str(error) or type(error).__name__


def doors(server: asyncio.Server) -> list[socket.socket]:
    """What *server* listens on, each a second time: open for as long as one of the two is."""
    loops_own: Any = server  # loops differ in what its sockets are, and in; all have a number
    return [socket.socket(fileno=os.dup(each.fileno())) for each in loops_own.sockets]


def shut(server: asyncio.Server) -> list[socket.socket]:
    """Close *server*; who stood in its door: connections the kernel had made by then, which closing alone
    would reset, with the requests that may lie in them."""
    ours = doors(server)
    found: list[socket.socket] = []
    server.close()
    for door in ours:
        with door, suppress(OSError):
            door.settimeout(0)
            while len(found) < _MOST_WAITING:  # who keeps coming meanwhile must not keep us here
                found.append(door.accept()[0])
    return found
