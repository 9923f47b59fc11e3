"""A TCP relay for published ports and Services, built on plain sockets and readiness callbacks.

It listens only while it has endpoints, so clients are refused instead of accepted and dropped. A failed dial
resets the client. Half-closes and resets are propagated, and each direction holds at most one buffer, or
the window of its shaper, which provides backpressure.

Connections register file descriptors with the event loop, not socket objects. For each new socket object,
asyncio formats and discards a KeyError, which costs a `getsockname` and a `getpeername`.
"""

import asyncio
import contextlib
import errno
import os
import socket
import struct
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Self

from forge.embedded.process.relays.shapers import DIRECT, Route, Shaper
from forge.probes.exemption import mark_as_lab

_BUFFER = 64 * 1024
_BACKLOG = 512
_ACCEPTS = 64
"""Connections accepted per loop iteration, so that a burst cannot starve other work."""

_DIAL_S = 5.0
_ACCEPT_PAUSE_S = 0.1
"""Seconds to stop accepting after running out of file descriptors, so that the event loop does not spin."""

_RESET = struct.pack("ii", 1, 0)

type Address = tuple[str, int]


class TcpRelay:
    """A TCP proxy that spreads the connections to its *listen* addresses over a set of endpoints.

    Every address must be bindable, except *optional* ones that this machine lacks. *route* returns the
    shapers that delay a client's data. While a shaper has a loss of 100%, its connections stay open and carry
    nothing. *on_call* is told the socket of each new client, and its endpoint.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        listen: Sequence[Address],
        optional: Sequence[str] = (),
        route: Callable[[Address], Route] = lambda _: DIRECT,
        on_call: Callable[[socket.socket, Address], None] = lambda *_: None,
    ) -> None:
        self._route = route
        self._on_call = on_call
        self._loop = loop
        self._listen = tuple(listen)
        self._optional = frozenset(optional)
        self._listeners: list[socket.socket] = []
        self._endpoints: tuple[Address, ...] = ()
        self._turn = 0
        self._links: set[Connection] = set()

    @property
    def listening(self) -> tuple[Address, ...]:
        """The addresses that are currently bound."""
        return tuple(s.getsockname()[:2] for s in self._listeners)

    @property
    def connections(self) -> tuple[Connection, ...]:
        return tuple(self._links)

    def set_endpoints(self, endpoints: Sequence[Address]) -> None:
        """Set the endpoints over which new connections are spread in turn. Open connections are not affected.

        The relay listens only while it has endpoints. Raises OSError with `address:port` as its filename if
        binding fails. After such a failure, nothing listens until the next call.
        """
        self._endpoints = tuple(endpoints)
        if not endpoints:
            self._close_listeners()
        elif not self._listeners:
            self._listeners = _open_all(self._listen, self._optional)
            for listener in self._listeners:
                self._loop.add_reader(listener, self._accept, listener)

    def recheck(self) -> None:
        """Look up each open connection's route again, so that changed delays and cuts apply to it."""
        for link in tuple(self._links):
            link.follow(self._route(link.peer))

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
        route = self._route(peer)
        self._on_call(client, endpoint)
        if not admit(client, route):
            return True
        try:
            server = socket.socket(family_of(endpoint[0]))
        except OSError:
            _reset(client)
            client.close()
            return False
        mark_as_lab(server)
        link = Connection(self._loop, client, peer, server, endpoint, self._forget)
        link.follow(route)
        self._links.add(link)
        return True

    def _forget(self, link: Connection) -> None:
        """Drop a connection that has ended.

        Each open connection holds this bound method, which keeps the relay from being garbage-collected, so
        that later faults still reach the connection.
        """
        self._links.discard(link)

    def _pause(self, listener: socket.socket) -> None:
        self._loop.remove_reader(listener)
        self._loop.call_later(_ACCEPT_PAUSE_S, self._resume, listener)

    def _resume(self, listener: socket.socket) -> None:
        if listener in self._listeners:
            self._loop.add_reader(listener, self._accept, listener)


def admit(client: socket.socket, route: Route) -> bool:
    """Count a newly accepted client. If its route refuses it, reset it and return False."""
    route.count_use()
    if route.refuses:
        route.count_refusal()
        _reset(client)
        client.close()
    return not route.refuses


def open_listener(address: str, port: int) -> socket.socket:
    """Open a non-blocking listener. Raises OSError with `address:port` as its filename."""
    listener = socket.socket(family_of(address), socket.SOCK_STREAM)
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


class Connection:
    """One relayed TCP connection, which copies data between the sockets *client* and *server*.

    It connects *server* to *endpoint*, unless that has already begun, and calls *ended* when it closes.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        client: socket.socket,
        peer: Address,
        server: socket.socket,
        endpoint: Address,
        ended: Callable[[Self], None],
    ) -> None:
        self._loop = loop
        self.peer = peer
        self.endpoint = endpoint
        self._route = DIRECT
        self._pumps: list[_Pump] = []
        self._client = client
        self._server = server
        self._ended: Callable[[Any], None] = ended
        self._flowing = 2
        self._closed = False
        for end in (client, server):
            if end.getblocking():
                end.settimeout(0)
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._deadline: asyncio.TimerHandle | None = None  # while it waits for the server
        code = server.connect_ex(endpoint)
        if code in (0, errno.EISCONN):
            loop.call_soon(self._start_pumps)
        elif code in (errno.EINPROGRESS, errno.EALREADY):
            self._deadline = loop.call_later(_DIAL_S, self.reset)
            loop.add_writer(server.fileno(), self._on_connected)
        else:
            loop.call_soon(self.reset)

    @property
    def sockets(self) -> tuple[socket.socket, socket.socket]:
        """The relay's sockets toward the client and toward the server."""
        return self._client, self._server

    @property
    def client_reads(self) -> int:
        """How many times data has come from the client."""
        return self._pumps[0].reads if self._pumps else 0

    def follow(self, route: Route) -> None:
        """Apply the delay, loss, rate limit or refusal of *route* to this connection."""
        self._route = route
        if self._closed:
            return
        if route.refuses:
            route.count_refusal()
            self.reset()
        else:
            self._shape(route)

    def _shape(self, route: Route) -> None:
        """Packet loss only delays the data, and a cut holds it back. No data is discarded."""
        for pump, shaper in zip(self._pumps, route, strict=False):
            pump.follow(shaper, route.round_trip_s, is_held=route.stalls_streams)

    def reset(self) -> None:
        """Reset both sides, discarding data in flight."""
        for end in (self._client, self._server):
            _reset(end)
        self._close()

    def _stop_dialing(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
            self._loop.remove_writer(self._server.fileno())

    def _on_connected(self) -> None:
        self._stop_dialing()
        if self._server.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.reset()
        else:
            self._start_pumps()

    def _start_pumps(self) -> None:
        if self._closed:
            return
        # Over a real link, the handshake costs a round trip before the client can send.
        opens_at = self._loop.time() + self._route.round_trip_s
        accepts_at = opens_at + (self._route.inbound.delay_s if self._route.inbound else 0.0)
        self._pumps = [
            _Pump(self._loop, self._client, self._server, opens_at, self._finished, self.reset),
            _Pump(self._loop, self._server, self._client, accepts_at, self._finished, self.reset),
        ]
        self.follow(self._route)

    def _finished(self) -> None:
        self._flowing -= 1
        if not self._flowing:
            self._close()

    def _close(self) -> None:
        if self._closed:
            return
        self._closed = True
        for pump in self._pumps:
            pump.close()
        self._pumps = []
        self._stop_dialing()
        self._client.close()
        self._server.close()
        self._ended(self)


class _Pump:
    """Copies one direction of a relayed connection, from the socket *source* to the socket *sink*.

    Data waits in a queue until its delay is over and the sink has room. The end of the stream is queued as an
    empty piece, and a reset as None, so that neither overtakes delayed data.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        source: socket.socket,
        sink: socket.socket,
        opens_at: float,
        finished: Callable[[], None],
        broken: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._source = source
        self._sink = sink
        self._opens_at = opens_at
        self._finished = finished
        self._broken = broken
        self._shaper: Shaper | None = None
        self._round_trip_s = 0.0
        self._queue: deque[tuple[float, memoryview | None]] = deque()
        self._queued = 0
        self.reads = 0
        self.is_finished = False
        self._timer: asyncio.TimerHandle | None = None
        self._held = self._closed = self._at_eof = self._reading = self._writing = False

    def follow(self, shaper: Shaper | None, round_trip_s: float, *, is_held: bool) -> None:
        # When a fault ends or changes, data that it had delayed must not keep waiting for the old delay.
        if shaper is not self._shaper:
            now = self._loop.time()
            latest = now + (shaper.delay_s if shaper else 0.0)
            self._queue = deque((min(due, latest), data) for due, data in self._queue)
            self._opens_at = min(self._opens_at, now + 2 * round_trip_s)
        self._shaper = shaper
        self._round_trip_s = round_trip_s
        self._held = is_held
        self._flush()

    def close(self) -> None:
        self._closed = True
        self._watch(read=False, write=False)
        if self._timer is not None:
            self._timer.cancel()

    def _readable(self) -> None:
        shaper, data = self._shaper, None
        try:
            data = memoryview(self._source.recv(shaper.read_size if shaper else _BUFFER))
        except BlockingIOError:
            return
        except OSError:
            pass
        size = len(data or b"")
        self.reads += bool(size)
        sent_at = max(self._loop.time(), self._opens_at)
        due = shaper.stream_arrival(size, sent_at, self._round_trip_s) if shaper else self._opens_at
        self._queue.append((due, data))
        self._queued += size
        self._at_eof = not size
        self._flush()

    def _flush(self) -> None:
        """Send the queued data that is due, then wait for the next due time, more input or room to write."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer, is_full = None, False
        while self._queue and not (self._held or self._closed or is_full):
            due, data = self._queue[0]
            if due > self._loop.time():
                self._timer = self._loop.call_at(due, self._flush)
                break
            try:
                is_full = not self._send(data)
            except OSError:
                self._broken()
        if not self._closed:
            has_room = self._queued < (self._shaper.window if self._shaper else 1)
            self._watch(read=has_room and not (self._held or self._at_eof), write=is_full)

    def _send(self, data: memoryview | None) -> bool:
        """Pass on the first piece of the queue, and return whether the sink took all of it."""
        if data is None:
            raise ConnectionResetError
        if not data:
            self._queue.clear()
            self._sink.shutdown(socket.SHUT_WR)
            self.is_finished = True
            self._finished()
            return True
        try:
            sent = self._sink.send(data)
        except BlockingIOError:
            return False
        self._queued -= sent
        self._queue.popleft()
        if sent < len(data):
            self._queue.appendleft((0.0, data[sent:]))
        return sent == len(data)

    def _watch(self, *, read: bool, write: bool) -> None:
        if read and not self._reading:
            self._loop.add_reader(self._source.fileno(), self._readable)
        elif self._reading and not read:
            self._loop.remove_reader(self._source.fileno())
        if write and not self._writing:
            self._loop.add_writer(self._sink.fileno(), self._flush)
        elif self._writing and not write:
            self._loop.remove_writer(self._sink.fileno())
        self._reading, self._writing = read, write


def _reset(end: socket.socket) -> None:
    """Make the socket's next close send RST."""
    with contextlib.suppress(OSError):
        end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)


def family_of(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET
