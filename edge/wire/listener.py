"""A listening socket with its connection limit and graceful drain."""

import asyncio
import logging
import ssl
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from edge.wire.client_connection import AbsentClient, ListenerContext
from edge.wire.connector import Connector
from edge.wire.dispatcher import Dispatcher
from edge.wire.downstream import DownstreamConnection
from edge.wire.handler import Peer, Service
from edge.wire.limits import Limits
from edge.wire.proxy_protocol import ProxyHeaderReader
from edge.wire.tls_transport import TlsTransport, as_protocol
from edge.wire.transports import close_and_accept_backlog

log = logging.getLogger(__name__)

_WARNING_INTERVAL_S: Final = 60.0
_QUEUE_GRACE_S: Final = 5.0
"""The seconds that queued requests may still wait during a drain, before they get a 503.

Their clients can then retry at another gateway.
"""
_FLUSH_S: Final = 0.05
_MAX_EXCESS_CONNECTIONS: Final = 64
"""How many connections over `max_connections` still get a 503. More are closed, to save memory."""


class Listener(ListenerContext):
    """Accept and track the client connections of one address. `close` removes it from *registry*.

    count_all: publishes this process's connection count, and returns that of all workers.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        connector: Connector,
        registry: set[Listener],
        service: Service,
        limits: Limits,
        max_connections: int | None = None,
        verify_session: Callable[[ssl.SSLObject], bool] | None = None,
    ) -> None:
        super().__init__(dispatcher, connector, service, limits)
        self._registry = registry
        self.max_connections = max_connections
        self.count_all: Callable[[int], int] | None = None
        self._verify_session = verify_session
        self._next_warning_at = 0.0
        self.tls: ssl.SSLContext | None = None
        self.server: asyncio.Server | None = None
        self.connections: set[DownstreamConnection] = set()
        self._handshaking: set[TlsTransport | ProxyHeaderReader] = set()
        self._drained: asyncio.Event = asyncio.Event()

    @property
    def port(self) -> int:
        """The bound port, or 0 if closed."""
        server: Any = self.server  # `sockets` is a list or a tuple, depending on the loop
        sockets = server.sockets if server else ()
        return int(sockets[0].getsockname()[1]) if sockets else 0

    def accept(self) -> asyncio.BaseProtocol:
        """Create the protocol for a new connection."""
        trusted = self.limits.trusted_proxies
        if trusted is None:
            return self._serve(None)
        reader = ProxyHeaderReader(trusted, self._serve, self._on_proxy_header)
        self._handshaking.add(reader)
        self.dispatcher.wheel.arm(reader, self.limits.head_s)
        return reader

    def _on_proxy_header(self, reader: ProxyHeaderReader, is_invalid: bool) -> None:
        wheel = self.dispatcher.wheel
        if is_invalid and wheel.now >= self._next_warning_at:
            self._next_warning_at = wheel.now + _WARNING_INTERVAL_S
            log.warning("a trusted proxy sent no valid PROXY header", extra={"port": self.port})
        wheel.cancel(reader)
        self._handshaking.discard(reader)
        self._check_drained()

    def _serve(self, client: Peer | None) -> asyncio.BaseProtocol:
        """Create the asyncio protocol that serves HTTP on a new connection, wrapped in TLS if configured.

        *client* is the address from a PROXY protocol header, if any. A TLS connection counts towards the
        connection limit only after its handshake.
        """
        connection = DownstreamConnection(listener=self, tracker=self)
        if client is not None:
            connection.peer = client
        if self.tls is None:
            return connection
        secure = TlsTransport(connection, self.tls, self.dispatcher.wheel, self._on_handshake)
        self._handshaking.add(secure)
        return as_protocol(secure)

    def _on_handshake(self, secure: TlsTransport, _: Exception | None) -> None:
        self._handshaking.discard(secure)
        self._check_drained()

    def add_connection(self, connection: DownstreamConnection, tls: ssl.SSLObject | None) -> bool:
        """Register a new client connection, and return False if it must be closed at once.

        That is so if its TLS session fails verification, or if it is more than 64 connections over the limit.
        One that is less far over the limit is kept, and marked so that its request gets a 503.
        """
        self.connections.add(connection)
        count = self._count()
        if tls is not None and self._verify_session is not None and not self._verify_session(tls):
            return False
        over = count - (self.max_connections or count)
        connection.is_over_limit = over > 0
        return over <= _MAX_EXCESS_CONNECTIONS

    def remove_connection(self, connection: DownstreamConnection) -> None:
        self.connections.discard(connection)
        self._count()
        self._check_drained()

    def remove_absent_client(self, client: AbsentClient) -> None:
        super().remove_absent_client(client)
        self._check_drained()

    def _count(self) -> int:
        return len(self.connections) if self.count_all is None else self.count_all(len(self.connections))

    def _check_drained(self) -> None:
        if not (self.connections or self._handshaking or self.absent_clients):
            self._drained.set()

    async def stop_accepting(self) -> None:
        """Close the listening socket, but serve the connections already in its backlog."""
        if self.server is None:
            return
        for sock in close_and_accept_backlog(self.server):
            sock.settimeout(0)
            with suppress(OSError):  # the client has already left
                await self.dispatcher.loop.connect_accepted_socket(self.accept, sock)

    async def drain(self, within_s: float) -> int:
        """Stop accepting, let requests finish for up to *within_s*, and return how many were aborted then.

        Responses carry `Connection: close`, and idle connections close after `keepalive_least_s`. Requests
        that are queued for long, or still unsent at the end, get 503 and are not counted.
        """
        self.draining = True
        await self.stop_accepting()
        before_s = self.limits.keepalive_s
        self.limits = replace(self.limits, keepalive_s=min(before_s, self.limits.keepalive_least_s))
        for connection in tuple(self.connections):
            connection.drain(before_s)
        self._drained.clear()
        # A client in its handshake may already have sent a request (RFC 8446, 2).
        if self.connections or self._handshaking or self.absent_clients:
            await self._wait_until_drained(within_s)
        if self._refuse_unsent(only_waiting=False):
            await asyncio.sleep(_FLUSH_S)  # aborting would discard the refusals
        cut = sum(connection.is_busy for connection in self.connections)
        self.close()
        return cut

    async def _wait_until_drained(self, within_s: float) -> None:
        left_s = within_s
        while True:
            step_s = min(left_s, _QUEUE_GRACE_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(step_s):
                    await self._drained.wait()
            left_s -= step_s
            if left_s <= 0 or self._drained.is_set():
                return
            self._refuse_unsent(only_waiting=True)

    def _refuse_unsent(self, *, only_waiting: bool) -> bool:
        has_refused = False
        for connection in tuple(self.connections):
            if connection.refuse_if_unsent(only_waiting=only_waiting):
                has_refused = True
        return has_refused

    def close_idle(self, count: int) -> int:
        """Close up to *count* idle connections, nearest to expiry first, and return how many."""
        idle = sorted((c for c in self.connections if c.is_idle), key=lambda c: c.deadline)[:count]
        for connection in idle:
            connection.abort()
        return len(idle)

    def cut_drain_short(self) -> None:
        """Make a running `drain` stop waiting for requests, and abort them at once."""
        self._drained.set()

    def close(self) -> None:
        """Close the socket and abort every connection."""
        self._registry.discard(self)
        self.draining = True
        if self.server is not None:
            self.server.close()
        for pending in tuple(self._handshaking):
            pending.abort()
        for connection in tuple(self.connections):
            connection.abort()
        for client in tuple(self.absent_clients):
            client.abort()
