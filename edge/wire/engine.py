"""The proxy engine: it owns the listeners and upstream connections of one event loop.

    async with Engine() as engine:
        listener = await engine.listen(service, "127.0.0.1", 8080)
        ...
        await listener.drain(within_s=30)

Leaving the block closes everything that is still open.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Final, Protocol, Self

from edge.wire.dns import DnsResolver
from edge.wire.encoder import date
from edge.wire.faults import Cause
from edge.wire.handler import Service
from edge.wire.limits import Limits
from edge.wire.listener import Listener
from edge.wire.pool import Cluster, Endpoint, UpstreamTls
from edge.wire.timer_wheel import TICK_S, TimerWheel
from edge.wire.tls_transport import TlsTransport, as_protocol
from edge.wire.transports import describe_error, duplicate_sockets
from edge.wire.upstream import UpstreamConnection

log = logging.getLogger(__name__)

_BACKLOG: Final = 4096
_PAUSE_S: Final = 0.5
_LOG_INTERVAL_S: Final = 10.0
"""Minimum interval between log lines about one unreachable endpoint."""

_LOCAL_ERRNOS: Final = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM))
"""Local shortages of descriptors or memory, which do not count as upstream failures."""


class ConnectCallbacks(Protocol):
    """Receives the outcome of a connection attempt."""

    def on_connected(self, upstream: UpstreamConnection) -> None:
        """Use the new connection, whose TLS handshake is complete."""

    def on_connect_failed(self, cause: Cause) -> None:
        """Handle a failed connection attempt; nothing was sent."""

    def on_internal_error(self) -> None:
        """Abort the request after a connection callback raised."""


class Engine:
    """A dispatcher with its open listeners and its upstream connector."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.now = self.loop.time
        self.wheel = TimerWheel(self.now())
        self.upstreams: set[UpstreamConnection] = set()
        self.listeners: set[Listener] = set()
        self._group = asyncio.TaskGroup()
        self._dials: set[asyncio.Task[None]] = set()
        self.reads = 0
        self.busy_polling = False
        self._reads_before = 0
        self.is_polling = False
        self._ticking: asyncio.TimerHandle | None = None
        self._date = (0, b"")
        self._resolver = DnsResolver()
        self._has_waited = False

    async def __aenter__(self) -> Self:
        await self._group.__aenter__()
        self._tick()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # Do not pass the error to the task group, which would wrap it in an ExceptionGroup.
        for listener in tuple(self.listeners):
            listener.close()
        for upstream in tuple(self.upstreams):
            upstream.close()
        if self._ticking is not None:
            self._ticking.cancel()
        for dial in self._dials:
            dial.cancel()
        await self._group.__aexit__(None, None, None)
        await asyncio.sleep(0)  # aborted transports notify their protocols in the next loop iteration

    async def listen(
        self,
        service: Service,
        host: str,
        port: int = 0,
        *,
        limits: Limits | None = None,
        tls: ssl.SSLContext | None = None,
        verify_session: Callable[[ssl.SSLObject], bool] | None = None,
        max_connections: int | None = None,
        share_with: Listener | None = None,
    ) -> Listener:
        """Open a listener. Raises OSError if the address cannot be bound.

        verify_session: called after each TLS handshake; False closes the connection.
        share_with: a listener whose socket is shared, so that replacing it refuses no connection.
        """
        listener = Listener(self, service, limits or Limits(), max_connections, verify_session)
        if tls is not None:
            listener.protocol_factory = partial(listener.accept_secure, tls)
        shared = (
            duplicate_sockets(share_with.server)
            if share_with is not None and share_with.server is not None
            else ()
        )
        if shared:
            listener.server = await self.loop.create_server(
                listener.protocol_factory, sock=shared[0], backlog=_BACKLOG
            )
        else:
            listener.server = await self.loop.create_server(
                listener.protocol_factory, host, port, backlog=_BACKLOG
            )
        self.listeners.add(listener)
        return listener

    def dial(self, cluster: Cluster, endpoint: Endpoint, callbacks: ConnectCallbacks) -> asyncio.Task[None]:
        """Start connecting. *callbacks* receives the outcome unless the task is cancelled."""
        task = self._group.create_task(self._dial(cluster, endpoint, callbacks))
        self._dials.add(task)
        task.add_done_callback(self._dials.discard)
        return task

    def date(self) -> bytes:
        """Return the Date header value, cached per second."""
        wall_s = int(time.time())
        if self._date[0] != wall_s:
            self._date = (wall_s, date(wall_s))
        return self._date[1]

    async def _dial(self, cluster: Cluster, endpoint: Endpoint, callbacks: ConnectCallbacks) -> None:
        outcome = await self._try_connect(cluster, endpoint)
        try:
            if isinstance(outcome, UpstreamConnection):
                callbacks.on_connected(outcome)
            else:
                callbacks.on_connect_failed(outcome)
        except Exception:  # a bug in one request must not cancel the whole task group
            log.exception("a request's handling failed after a dial")
            callbacks.on_internal_error()

    async def _try_connect(self, cluster: Cluster, endpoint: Endpoint) -> UpstreamConnection | Cause:
        try:
            upstream = await self._connect(cluster, endpoint)
        except (OSError, ValueError) as error:
            endpoint.last_error = describe_error(error)
            if self.now() - endpoint.logged_at >= _LOG_INTERVAL_S:
                endpoint.logged_at = self.now()
                facts = {"cluster": cluster.name, "upstream": str(endpoint), "reason": endpoint.last_error}
                log.warning("cannot connect", extra=facts)
            return _cause(error)
        except Exception:  # a bug in one request must not cancel the whole task group
            log.exception("a connection could not be tried")
            return Cause.REFUSED
        endpoint.last_error = ""
        return upstream

    async def _connect(self, cluster: Cluster, endpoint: Endpoint) -> UpstreamConnection:
        tls, upstream = cluster.tls, UpstreamConnection(self, cluster, endpoint)
        began_at = time.monotonic()  # the loop's clock is cached within an iteration
        try:
            async with asyncio.timeout(cluster.timeouts.connect_s):
                if tls is None:
                    await self._connect_tcp(endpoint, lambda: upstream)
                else:
                    await self._connect_secure(upstream, tls)
        except BaseException:
            upstream.abandon()
            raise
        if cluster.connected is not None:
            cluster.connected(time.monotonic() - began_at)
        return upstream

    async def _connect_tcp(self, endpoint: Endpoint, protocol: Callable[[], asyncio.BaseProtocol]) -> None:
        """Connect to the first address that accepts. Raises OSError."""
        *others, last = await self._resolver.addresses(endpoint.host)
        for address in others:
            with suppress(OSError):
                await self.loop.create_connection(protocol, address, endpoint.port)
                return
        await self.loop.create_connection(protocol, last, endpoint.port)

    async def _connect_secure(self, upstream: UpstreamConnection, tls: UpstreamTls) -> None:
        handshake: asyncio.Future[None] = self.loop.create_future()
        secure = TlsTransport(
            upstream, tls.context(), self.wheel, partial(_resolve_handshake, handshake), tls.server_name
        )
        try:
            await self._connect_tcp(upstream.endpoint, lambda: as_protocol(secure))
            await handshake
        except BaseException:
            if handshake.cancel() or handshake.cancelled():  # otherwise it closes itself with an alert
                secure.abort()
            raise

    def _tick(self) -> None:
        """Advance the timers and update busy polling.

        The loop runs timers before I/O. After a process pause, skip one tick so that pending input is read
        before any timeout fires.
        """
        now = self.now()
        was_paused = now - self.wheel.now > _PAUSE_S and not self._has_waited
        self._has_waited = was_paused
        if was_paused:
            self.wheel.set_time(now)
        else:
            self.wheel.advance(now)
        self._ticking = self.loop.call_later(TICK_S, self._tick)
        was_polling = self.is_polling
        self.is_polling = self.busy_polling and self.reads != self._reads_before
        self._reads_before = self.reads
        if self.is_polling and not was_polling:
            self._poll()

    def _poll(self) -> None:
        """Keep the loop from sleeping, since a wake-up costs more than a request."""
        if self.is_polling:
            self.loop.call_soon(self._poll)


def _cause(error: Exception) -> Cause:
    match error:
        case TimeoutError():
            return Cause.CONNECT_TIMEOUT
        case ssl.SSLError():
            return Cause.TLS
        case OSError() if error.errno in _LOCAL_ERRNOS:
            return Cause.FULL
        case _:
            return Cause.REFUSED


def _resolve_handshake(handshake: asyncio.Future[None], _: TlsTransport, error: Exception | None) -> None:
    if handshake.done():
        return
    if error is None:
        handshake.set_result(None)
    else:
        handshake.set_exception(error)
