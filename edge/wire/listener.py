"""A listening address: who is connected, how many may be, and how it comes to rest."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from edge.wire.downstream import Downstream
from edge.wire.handler import Service
from edge.wire.limits import Limits
from edge.wire.tls_transport import Secure, as_protocol
from edge.wire.transports import shut

if TYPE_CHECKING:
    from edge.wire.engine import Engine

_HARD_OVER: Final = 64
"""Connections past max_connections that are still answered with a 503; those after them are simply closed,
since even telling them costs memory."""


class Listener:
    """service: opens the handlers; assign another one to swap it, requests in flight keep theirs.
    connections: open ones. draining: the next answer on a connection is its last. accepts: makes the protocol
    of a connection."""

    def __init__(
        self,
        engine: Engine,
        service: Service,
        limits: Limits,
        max_connections: int | None = None,
        vets: Callable[[ssl.SSLObject], bool] | None = None,
    ) -> None:
        self.engine = engine
        self.service = service
        self.limits = limits
        self.max_connections = max_connections
        self._vets = vets
        self.accepts: Callable[[], asyncio.BaseProtocol] = self.accept
        self.server: asyncio.Server | None = None
        self.connections: set[Downstream] = set()
        self.draining = False
        self._shaking: set[Secure] = set()
        self._at_rest: asyncio.Event = asyncio.Event()

    @property
    def port(self) -> int:
        """The port it listens on; 0 when it does not."""
        server: Any = self.server  # loops differ in what `sockets` is, a list or a tuple
        sockets = server.sockets if server else ()
        return int(sockets[0].getsockname()[1]) if sockets else 0

    def accept(self) -> Downstream:
        """A protocol for a connection that was just accepted."""
        return Downstream(self)

    def accept_secure(self, tls: ssl.SSLContext) -> asyncio.BaseProtocol:
        """The same behind TLS. It is a connection once the handshake is over."""
        secure = Secure(Downstream(self), tls, self.engine.wheel, self._shaken)
        self._shaking.add(secure)
        return as_protocol(secure)

    def _shaken(self, secure: Secure, _: Exception | None) -> None:
        self._shaking.discard(secure)
        self._rest()

    def joined(self, connection: Downstream, tls: ssl.SSLObject | None) -> bool:
        """Count it in. False when it must not stay: one too many even to be told so, or not vetted."""
        self.connections.add(connection)
        if tls is not None and self._vets is not None and not self._vets(tls):
            return False
        over = len(self.connections) - (self.max_connections or len(self.connections))
        connection.is_one_too_many = over > 0
        return over <= _HARD_OVER

    def left(self, connection: Downstream) -> None:
        """Count it out."""
        self.connections.discard(connection)
        self._rest()

    def _rest(self) -> None:
        if not self.connections and not self._shaking:
            self._at_rest.set()

    async def shut(self) -> None:
        """Accept nobody but those who are connected already, as far as they can know."""
        if self.server is None:
            return
        for sock in shut(self.server):
            sock.settimeout(0)
            with suppress(OSError):  # it has gone meanwhile
                await self.engine.loop.connect_accepted_socket(self.accepts, sock)

    async def drain(self, within_s: float) -> int:
        """Accept nobody, let answers in progress end and say that no more will come, close connections that
        have been idle for `keepalive_least_s`; after *within_s* cut what is left.

        How many requests were cut.
        """
        self.draining = True
        await self.shut()
        before_s = self.limits.keepalive_s
        self.limits = replace(self.limits, keepalive_s=min(before_s, self.limits.keepalive_least_s))
        for connection in tuple(self.connections):
            connection.drain(before_s)
        self._at_rest.clear()
        # Who is in its handshake may have ended it already, and sent its request along (RFC 8446, 2).
        if self.connections or self._shaking:
            try:
                async with asyncio.timeout(within_s):
                    await self._at_rest.wait()
            except TimeoutError:
                pass
        cut = sum(connection.is_busy for connection in self.connections)
        self.close()
        return cut

    def spare(self, count: int) -> int:
        """Cut so many idle connections, those first that would have ended first. How many it were."""
        idle = sorted((c for c in self.connections if c.is_idle), key=lambda c: c.deadline)[:count]
        for connection in idle:
            connection.cut()
        return len(idle)

    def hurry(self) -> None:
        """Let `drain` wait no longer."""
        self._at_rest.set()

    def close(self) -> None:
        """Accept nobody and cut every connection, at once."""
        self.engine.listeners.discard(self)
        self.draining = True
        if self.server is not None:
            self.server.close()
        for secure in tuple(self._shaking):
            secure.abort()
        for connection in tuple(self.connections):
            connection.cut()
