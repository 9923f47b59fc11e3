"""A TCP relay for published ports and Services, built on plain sockets and readiness callbacks.

It listens only while it has endpoints, so clients are refused instead of accepted and dropped. A failed dial
resets the client. Half-closes and resets are propagated, and each direction holds at most one buffer, which
provides backpressure.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
import struct
from collections.abc import Callable, Sequence

_BUFFER = 64 * 1024
_BACKLOG = 512
_ACCEPTS = 64
"""Connections accepted per loop iteration, so that a burst cannot starve other work."""

_DIAL_S = 5.0
_ACCEPT_PAUSE_S = 0.1
"""The pause after running out of descriptors, which keeps accept from spinning."""

_RESET = struct.pack("ii", 1, 0)

Address = tuple[str, int]


class TcpRelay:
    """Relay TCP from the *listen* addresses. All must bind, except *optional* ones that the host lacks.

    The connections of a client for which *blocks* is true stay open and carry nothing, as in a partition.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        listen: Sequence[Address],
        optional: Sequence[str] = (),
        blocks: Callable[[Address], bool] = lambda _: False,
    ) -> None:
        self._blocks = blocks
        self._loop = loop
        self._listen = tuple(listen)
        self._optional = frozenset(optional)
        self._listeners: list[socket.socket] = []
        self._endpoints: tuple[Address, ...] = ()
        self._turn = 0
        self._links: set[_Connection] = set()

    @property
    def listening(self) -> tuple[Address, ...]:
        """The addresses that are currently bound."""
        return tuple(s.getsockname()[:2] for s in self._listeners)

    def set_endpoints(self, endpoints: Sequence[Address]) -> None:
        """Set the round-robin endpoints for new connections, keeping existing ones.

        Raises OSError with `address:port` as its filename if binding fails. Nothing listens until the next
        call.
        """
        self._endpoints = tuple(endpoints)
        if not endpoints:
            self._close_listeners()
        elif not self._listeners:
            self._listeners = _open_all(self._listen, self._optional)
            for listener in self._listeners:
                self._loop.add_reader(listener, self._accept, listener)

    def recheck(self) -> None:
        """Apply *blocks* to the open connections again."""
        for link in tuple(self._links):
            link.hold(held=self._blocks(link.peer))

    def close(self) -> None:
        """Close the listeners and reset all connections."""
        self.set_endpoints(())
        for link in tuple(self._links):
            link.reset()

    def _close_listeners(self) -> None:
        for listener in self._listeners:
            self._loop.remove_reader(listener)
            listener.close()
        self._listeners = []

    def _accept(self, listener: socket.socket) -> None:
        for _ in range(_ACCEPTS):
            try:
                client, peer = listener.accept()
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM):
                    self._pause(listener)
                    return
                continue  # the client has already disconnected
            if not self._connect(client, peer[:2]):
                self._pause(listener)
                return

    def _connect(self, client: socket.socket, peer: Address) -> bool:
        """Connect a client to the next endpoint. Without a free descriptor, reset it and return False."""
        self._turn += 1
        endpoint = self._endpoints[self._turn % len(self._endpoints)]
        try:
            server = socket.socket(_family(endpoint[0]), socket.SOCK_STREAM)
        except OSError:
            _reset(client)
            client.close()
            return False
        link = _Connection(self._loop, client, peer, server, endpoint, self._links.discard)
        link.hold(held=self._blocks(peer))
        self._links.add(link)
        return True

    def _pause(self, listener: socket.socket) -> None:
        self._loop.remove_reader(listener)
        self._loop.call_later(_ACCEPT_PAUSE_S, self._resume, listener)

    def _resume(self, listener: socket.socket) -> None:
        if listener in self._listeners:
            self._loop.add_reader(listener, self._accept, listener)


def open_listener(address: str, port: int) -> socket.socket:
    """Open a non-blocking listener. Raises OSError with `address:port` as its filename."""
    listener = socket.socket(_family(address), socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if listener.family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.settimeout(0)
        listener.bind((address, port))
        listener.listen(_BACKLOG)
    except OSError as error:
        listener.close()
        number = error.errno or errno.EIO
        raise OSError(number, os.strerror(number), f"{address}:{port}") from error
    return listener


def _open_all(listen: Sequence[Address], optional: frozenset[str]) -> list[socket.socket]:
    opened: list[socket.socket] = []
    try:
        for address, port in listen:
            try:
                opened.append(open_listener(address, port))
            except OSError as error:
                if error.errno != errno.EADDRNOTAVAIL or address not in optional:
                    raise
    except OSError:
        for listener in opened:
            listener.close()
        raise
    return opened


class _Connection:
    """A client socket paired with its upstream socket."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        client: socket.socket,
        peer: Address,
        server: socket.socket,
        endpoint: Address,
        ended: Callable[[_Connection], None],
    ) -> None:
        self._loop = loop
        self.peer = peer
        self._held = False
        self._pumps: list[_Pump] = []
        self._client = client
        self._server = server
        self._ended = ended
        self._flowing = 2
        self._closed = False
        for end in (client, server):
            end.settimeout(0)
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._deadline = loop.call_later(_DIAL_S, self.reset)
        code = server.connect_ex(endpoint)
        if code in (0, errno.EINPROGRESS):
            loop.add_writer(server, self._on_connected)
        else:
            loop.call_soon(self.reset)

    def hold(self, *, held: bool) -> None:
        """Stop or resume forwarding. No data is lost."""
        self._held = held
        for pump in self._pumps:
            pump.hold(held=held)

    def reset(self) -> None:
        """Reset both sides, discarding data in flight."""
        for end in (self._client, self._server):
            _reset(end)
        self._close()

    def _on_connected(self) -> None:
        self._deadline.cancel()
        self._loop.remove_writer(self._server)
        if self._server.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.reset()
            return
        self._pumps = [
            _Pump(self._loop, self._client, self._server, self._finished, self.reset),
            _Pump(self._loop, self._server, self._client, self._finished, self.reset),
        ]
        if self._held:
            self.hold(held=True)

    def _finished(self) -> None:
        self._flowing -= 1
        if not self._flowing:
            self._close()

    def _close(self) -> None:
        if self._closed:
            return
        self._closed = True
        self._pumps = []
        self._deadline.cancel()
        for end in (self._client, self._server):
            self._loop.remove_reader(end)
            self._loop.remove_writer(end)
            end.close()
        self._ended(self)


class _Pump:
    """One direction of a connection. Reading pauses until the previous buffer is sent."""

    __slots__ = ("_at_eof", "_broken", "_finished", "_loop", "_pending", "_sink", "_source")

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        source: socket.socket,
        sink: socket.socket,
        finished: Callable[[], None],
        broken: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._source = source
        self._sink = sink
        self._finished = finished
        self._broken = broken
        self._pending = memoryview(b"")
        self._at_eof = False
        loop.add_reader(source, self._readable)

    def hold(self, *, held: bool) -> None:
        if held:
            self._loop.remove_reader(self._source)
            self._loop.remove_writer(self._sink)
        elif self._pending:
            self._loop.add_writer(self._sink, self._writable)
        elif not self._at_eof:
            self._loop.add_reader(self._source, self._readable)

    def _readable(self) -> None:
        try:
            data = self._source.recv(_BUFFER)
            if data:
                self._send(memoryview(data))
                return
            self._at_eof = True
            self._loop.remove_reader(self._source)
            self._sink.shutdown(socket.SHUT_WR)
        except BlockingIOError:
            return
        except OSError:
            self._broken()
            return
        self._finished()

    def _send(self, data: memoryview) -> None:
        try:
            sent = self._sink.send(data)
        except BlockingIOError:
            sent = 0
        self._pending = data[sent:]
        if self._pending:
            self._loop.remove_reader(self._source)
            self._loop.add_writer(self._sink, self._writable)

    def _writable(self) -> None:
        try:
            self._pending = self._pending[self._sink.send(self._pending) :]
        except BlockingIOError:
            return
        except OSError:
            self._broken()
            return
        if not self._pending:
            self._loop.remove_writer(self._sink)
            self._loop.add_reader(self._source, self._readable)


def _reset(end: socket.socket) -> None:
    """Make the socket's next close send RST."""
    with contextlib.suppress(OSError):
        end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)


def _family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET
