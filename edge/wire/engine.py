"""The engine's shell: one loop, one wheel of deadlines, one group of dials for all listeners and clusters.

    async with Engine() as engine:
        listener = await engine.listen(service, "127.0.0.1", 8080)
        ...
        await listener.drain(within_s=30)

Leaving the block ends everything that is still open.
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

from edge.wire.dns import Names
from edge.wire.encoder import date
from edge.wire.faults import Cause
from edge.wire.handler import Service
from edge.wire.limits import Limits
from edge.wire.listener import Listener
from edge.wire.pool import Cluster, Endpoint, UpstreamTls
from edge.wire.timer_wheel import TICK_S, Wheel
from edge.wire.tls_transport import Secure, as_protocol
from edge.wire.transports import doors, in_words
from edge.wire.upstream import Upstream

log = logging.getLogger(__name__)

_BACKLOG: Final = 4096
_STILL_S: Final = 0.5
_TELL_S: Final = 10.0
"""Between two lines about one endpoint that cannot be reached."""

_OURS: Final = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM))
"""What this machine lacks, descriptors or memory: no failure of an upstream."""


class Dialling(Protocol):
    """Who asked for a connection."""

    def dialled(self, upstream: Upstream) -> None:
        """It is there, TLS included."""

    def not_dialled(self, cause: Cause) -> None:
        """It could not be made; nothing was sent."""

    def crashed(self) -> None:
        """One of the two calls above raised: end the request somehow."""


class Engine:
    """upstreams: every open upstream connection, idle ones included. listeners: those not yet closed. reads:
    how often a connection gave bytes. busy_polling: while they do, ask for more instead of sleeping; may be
    assigned at any time. is_polling: it does now."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.now = self.loop.time
        self.wheel = Wheel(self.now())
        self.upstreams: set[Upstream] = set()
        self.listeners: set[Listener] = set()
        self._group = asyncio.TaskGroup()
        self._dials: set[asyncio.Task[None]] = set()
        self.reads = 0
        self.busy_polling = False
        self._reads_before = 0
        self.is_polling = False
        self._ticking: asyncio.TimerHandle | None = None
        self._date = (0, b"")
        self._names = Names()
        self._has_waited = False

    async def __aenter__(self) -> Self:
        await self._group.__aenter__()
        self._tick()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # The group is told of no error, so that one raised in the block comes out as it is.
        for listener in tuple(self.listeners):
            listener.close()
        for upstream in tuple(self.upstreams):
            upstream.close()
        if self._ticking is not None:
            self._ticking.cancel()
        for dial in self._dials:
            dial.cancel()
        await self._group.__aexit__(None, None, None)
        await asyncio.sleep(0)  # aborted transports tell their protocols in the next turn of the loop

    async def listen(
        self,
        service: Service,
        host: str,
        port: int = 0,
        *,
        limits: Limits | None = None,
        tls: ssl.SSLContext | None = None,
        vets: Callable[[ssl.SSLObject], bool] | None = None,
        max_connections: int | None = None,
        beside: Listener | None = None,
    ) -> Listener:
        """A listener that accepts connections now. vets: asked after each handshake; False closes the
        connection. beside: an open one whose address it shares, so that one can follow the other with nobody
        turned away between. Raises OSError when the address cannot be had."""
        listener = Listener(self, service, limits or Limits(), max_connections, vets)
        if tls is not None:
            listener.accepts = partial(listener.accept_secure, tls)
        shared = doors(beside.server) if beside is not None and beside.server is not None else ()
        if shared:
            listener.server = await self.loop.create_server(
                listener.accepts, sock=shared[0], backlog=_BACKLOG
            )
        else:
            listener.server = await self.loop.create_server(listener.accepts, host, port, backlog=_BACKLOG)
        self.listeners.add(listener)
        return listener

    def dial(self, cluster: Cluster, endpoint: Endpoint, asker: Dialling) -> asyncio.Task[None]:
        """Begin to connect; *asker* is told the outcome, unless the task is cancelled first."""
        task = self._group.create_task(self._dial(cluster, endpoint, asker))
        self._dials.add(task)
        task.add_done_callback(self._dials.discard)
        return task

    def date(self) -> bytes:
        """The Date field's value for now, made once a second."""
        wall_s = int(time.time())
        if self._date[0] != wall_s:
            self._date = (wall_s, date(wall_s))
        return self._date[1]

    async def _dial(self, cluster: Cluster, endpoint: Endpoint, asker: Dialling) -> None:
        outcome = await self._outcome(cluster, endpoint)
        try:
            if isinstance(outcome, Upstream):
                asker.dialled(outcome)
            else:
                asker.not_dialled(outcome)
        except Exception:  # a bug in one request's handling must not end the group, and all others with it
            log.exception("a request's handling failed after a dial")
            asker.crashed()

    async def _outcome(self, cluster: Cluster, endpoint: Endpoint) -> Upstream | Cause:
        try:
            upstream = await self._connect(cluster, endpoint)
        except (OSError, ValueError) as error:
            endpoint.trouble = in_words(error)
            if self.now() - endpoint.told_at >= _TELL_S:
                endpoint.told_at = self.now()
                facts = {"cluster": cluster.name, "upstream": str(endpoint), "reason": endpoint.trouble}
                log.warning("cannot connect", extra=facts)
            return _cause(error)
        except Exception:  # nor may an endpoint we cannot deal with
            log.exception("a connection could not be tried")
            return Cause.REFUSED
        endpoint.trouble = ""
        return upstream

    async def _connect(self, cluster: Cluster, endpoint: Endpoint) -> Upstream:
        tls, upstream = cluster.tls, Upstream(self, cluster, endpoint)
        began_at = time.monotonic()  # the loop's own time stands still while it works
        try:
            async with asyncio.timeout(cluster.timeouts.connect_s):
                if tls is None:
                    await self._reach(endpoint, lambda: upstream)
                else:
                    await self._connect_secure(upstream, tls)
        except BaseException:
            upstream.abandon()
            raise
        if cluster.connected is not None:
            cluster.connected(time.monotonic() - began_at)
        return upstream

    async def _reach(self, endpoint: Endpoint, protocol: Callable[[], asyncio.BaseProtocol]) -> None:
        """Connect to the first of its addresses that takes it. Raises OSError."""
        *others, last = await self._names.addresses(endpoint.host)
        for address in others:
            with suppress(OSError):
                await self.loop.create_connection(protocol, address, endpoint.port)
                return
        await self.loop.create_connection(protocol, last, endpoint.port)

    async def _connect_secure(self, upstream: Upstream, tls: UpstreamTls) -> None:
        shaken: asyncio.Future[None] = self.loop.create_future()
        secure = Secure(upstream, tls.context(), self.wheel, partial(_settle, shaken), tls.server_name)
        try:
            await self._reach(upstream.endpoint, lambda: as_protocol(secure))
            await shaken
        except BaseException:
            if shaken.cancel() or shaken.cancelled():  # else it ends by itself, with an alert
                secure.abort()
            raise

    def _tick(self) -> None:
        """After the process stood still (a paused machine), what has come meanwhile is read before anybody's
        time is up: the loop looks at its timers first."""
        now = self.now()
        stood_still = now - self.wheel.now > _STILL_S and not self._has_waited
        self._has_waited = stood_still
        if stood_still:
            self.wheel.wait(now)
        else:
            self.wheel.turn(now)
        self._ticking = self.loop.call_later(TICK_S, self._tick)
        was_polling = self.is_polling
        self.is_polling = self.busy_polling and self.reads != self._reads_before
        self._reads_before = self.reads
        if self.is_polling and not was_polling:
            self._poll()

    def _poll(self) -> None:
        """What is called soon keeps the loop from sleeping: being woken costs more than a request does."""
        if self.is_polling:
            self.loop.call_soon(self._poll)


def _cause(error: Exception) -> Cause:
    match error:
        case TimeoutError():
            return Cause.CONNECT_TIMEOUT
        case ssl.SSLError():
            return Cause.TLS
        case OSError() if error.errno in _OURS:
            return Cause.FULL
        case _:
            return Cause.REFUSED


def _settle(shaken: asyncio.Future[None], _: Secure, error: Exception | None) -> None:
    if shaken.done():
        return
    if error is None:
        shaken.set_result(None)
    else:
        shaken.set_exception(error)
