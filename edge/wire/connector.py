"""Open upstream connections: DNS, TCP and TLS, under the connect timeout."""

import asyncio
import errno
import logging
import ssl
import time
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from edge.wire.dispatcher import Dispatcher
from edge.wire.dns import DnsResolver, connect_first
from edge.wire.faults import Cause
from edge.wire.pool import Cluster, Endpoint, UpstreamTls
from edge.wire.tls_transport import TlsTransport, as_protocol
from edge.wire.transports import describe_error, notice_vanished_peer
from edge.wire.tunnel import open_socket, open_tunnel
from edge.wire.upstream import Activity, UpstreamConnection

log = logging.getLogger("edge.wire.engine")

_LOG_INTERVAL_S: Final = 10.0
"""The shortest time in seconds between log lines about one unreachable endpoint."""

_LOCAL_ERRNOS: Final = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM))
"""The errno values for a local shortage of descriptors or memory, which is no upstream failure."""


class ConnectCallbacks(Protocol):
    """Receives the outcome of a connection attempt."""

    def on_dialed(self, seconds: float) -> None:
        """Record how many seconds the connection attempt took. It is called before success or failure."""

    def on_connected(self, upstream: UpstreamConnection) -> None:
        """Take over the newly opened upstream connection. If it uses TLS, the handshake is complete."""

    def on_connect_failed(self, cause: Cause) -> None:
        """Handle a failed connection attempt; nothing was sent."""

    def on_internal_error(self) -> None:
        """Abort the request after a connection callback raised."""


class Connector:
    """Opens upstream connections, each in a task of *group*.

    `upstreams` holds all open connections, including idle ones. `activities` is by address, then cluster.
    """

    def __init__(self, dispatcher: Dispatcher, group: asyncio.TaskGroup) -> None:
        self.upstreams: set[UpstreamConnection] = set()
        self._dispatcher = dispatcher
        self._group = group
        self._dials: set[asyncio.Task[None]] = set()
        self._resolver = DnsResolver()
        self.activities: dict[str, dict[str, Activity]] = {}

    def close(self) -> None:
        """Close all connections and cancel the attempts in progress."""
        for upstream in tuple(self.upstreams):
            upstream.close()
        for dial in self._dials:
            dial.cancel()

    def check_connections(self, endpoint: Endpoint) -> None:
        """Shorten TCP keep-alive on the connections to an unhealthy endpoint, so dead ones end soon."""
        for upstream in self.upstreams:
            if upstream.endpoint is endpoint and upstream.transport is not None:
                notice_vanished_peer(upstream.transport, is_urgent=True)

    def activity(self, cluster: str, endpoint: Endpoint) -> Activity:
        return self.activities.setdefault(str(endpoint), {}).setdefault(cluster, Activity())

    def dial(self, cluster: Cluster, endpoint: Endpoint, callbacks: ConnectCallbacks) -> asyncio.Task[None]:
        """Start a task that connects to *endpoint*, and return the task.

        *callbacks* receives the outcome unless the task is cancelled.
        """
        task = self._group.create_task(self._dial(cluster, endpoint, callbacks))
        self._dials.add(task)
        task.add_done_callback(self._dials.discard)
        return task

    async def _dial(self, cluster: Cluster, endpoint: Endpoint, callbacks: ConnectCallbacks) -> None:
        began_at = time.monotonic()
        outcome = await self._try_connect(cluster, endpoint)
        try:
            callbacks.on_dialed(time.monotonic() - began_at)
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
            if self._dispatcher.now() - endpoint.logged_at >= _LOG_INTERVAL_S:
                endpoint.logged_at = self._dispatcher.now()
                facts = {"cluster": cluster.name, "upstream": str(endpoint), "reason": endpoint.last_error}
                log.warning("cannot connect", extra=facts)
            return _cause(error)
        except Exception:  # a bug in one request must not cancel the whole task group
            log.exception("a connection could not be tried")
            return Cause.REFUSED
        endpoint.last_error = ""
        return upstream

    async def _connect(self, cluster: Cluster, endpoint: Endpoint) -> UpstreamConnection:
        tls = cluster.tls
        activity = self.activity(cluster.name, endpoint)
        upstream = UpstreamConnection(self._dispatcher, self.upstreams, cluster, endpoint, activity)
        # uvloop caches its clock for a whole loop iteration, which is too coarse to time a fast connection.
        began_at = time.monotonic()
        try:
            async with asyncio.timeout(cluster.timeouts.connect_s):
                if tls is None:
                    await self._connect_tcp(upstream, lambda: upstream)
                else:
                    await self._connect_secure(upstream, tls)
        except BaseException:
            upstream.abandon()
            raise
        if upstream.transport is not None:
            notice_vanished_peer(upstream.transport)
        if cluster.connected is not None:
            cluster.connected(time.monotonic() - began_at)
        return upstream

    async def _connect_tcp(
        self, upstream: UpstreamConnection, protocol: Callable[[], asyncio.BaseProtocol]
    ) -> None:
        """Open the TCP connection of *upstream*, through its proxy or to the first address that accepts.

        Raises OSError.
        """
        endpoint, loop = upstream.endpoint, self._dispatcher.loop
        tls = upstream.cluster.tls
        if tls is not None and tls.proxy is not None:
            tunnel = await open_tunnel(
                tls.proxy, endpoint, self._resolver, upstream.cluster.timeouts.connect_s
            )
            await loop.create_connection(protocol, sock=tunnel)
            return
        addresses = await self._resolver.addresses(endpoint.host)
        if len(addresses) == 1:
            await loop.create_connection(protocol, addresses[0], endpoint.port)
            return
        # Bare sockets, so that an abandoned attempt never reaches the protocol.
        sock = await connect_first(
            addresses, partial(open_socket, endpoint.port), upstream.cluster.timeouts.connect_s
        )
        await loop.create_connection(protocol, sock=sock)

    async def _connect_secure(self, upstream: UpstreamConnection, tls: UpstreamTls) -> None:
        handshake: asyncio.Future[None] = self._dispatcher.loop.create_future()
        secure = TlsTransport(
            upstream,
            tls.context(),
            self._dispatcher.wheel,
            partial(_resolve_handshake, handshake),
            tls.server_name,
        )
        try:
            await self._connect_tcp(upstream, lambda: as_protocol(secure))
            await handshake
        except BaseException:
            # A failed handshake closes the transport itself, after sending a TLS alert. Only an unfinished
            # one, as after a timeout, has to be aborted here.
            if handshake.cancel() or handshake.cancelled():
                secure.abort()
            raise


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
