"""The proxy engine: it owns the listeners and upstream connections of one event loop.

    async with Engine() as engine:
        listener = await engine.listen(service, "127.0.0.1", 8080)
        ...
        await listener.drain(within_s=30)

Leaving the block closes everything that is still open.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable
from types import TracebackType
from typing import Final, Self

from edge.wire.connector import Connector
from edge.wire.dispatcher import Dispatcher
from edge.wire.handler import Service
from edge.wire.limits import Limits
from edge.wire.listener import Listener
from edge.wire.transports import duplicate_sockets

BACKLOG: Final = 4096


class Engine(Dispatcher):
    """The HTTP proxy engine, which owns the listeners, upstream connections and timers of one event loop.

    Use it with `async with`. Leaving the block closes everything that is still open.
    """

    def __init__(self) -> None:
        super().__init__()
        self._group = asyncio.TaskGroup()
        self.connector = Connector(self, self._group)
        self.listeners: set[Listener] = set()

    async def __aenter__(self) -> Self:
        await self._group.__aenter__()
        self.start_timers()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for listener in tuple(self.listeners):
            listener.close()
        self.connector.close()
        self.stop_timers()
        # Do not pass the error to the task group, which would wrap it in an ExceptionGroup.
        await self._group.__aexit__(None, None, None)
        await asyncio.sleep(0)  # aborted transports notify their protocols in the next loop iteration

    async def listen(  # noqa: PLR0913 - all but three are options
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
        sock: socket.socket | None = None,
    ) -> Listener:
        """Open a listener. Raises OSError if the address cannot be bound.

        verify_session: called after each TLS handshake; False closes the connection.
        share_with: a listener whose socket is shared, so that replacing it refuses no connection.
        sock: a bound socket to use instead, which the listener then owns.
        """
        listener = Listener(
            self, self.connector, self.listeners, service, limits or Limits(), max_connections, verify_session
        )
        listener.tls = tls
        if sock is None and share_with is not None and share_with.server is not None:
            sock = next(iter(duplicate_sockets(share_with.server)), None)
        if sock is not None:
            listener.server = await self.loop.create_server(listener.accept, sock=sock, backlog=BACKLOG)
        else:
            listener.server = await self.loop.create_server(listener.accept, host, port, backlog=BACKLOG)
        self.listeners.add(listener)
        return listener
