"""Run the simulator's API and admin listeners. The `down` fault closes the API listener."""

import asyncio
import contextlib
import logging
import socket
from dataclasses import dataclass, field

from aiohttp import web

from edge.simulator.admin_api import SimulatorAdmin
from edge.simulator.server import Simulator
from grid.telemetry import admin
from grid.telemetry.admin import AdminServer

log = logging.getLogger("edge.simulator")

_BACKLOG = 1024
_DRAIN_S = 2.0


@dataclass(slots=True)
class SimulatorProcess:
    """A running simulator.

    port: the API port, reused after a `down` fault.
    linger_s: how long open connections may still send requests after a stop.
    """

    simulator: Simulator
    port: int = 0
    linger_s: float = 0.0
    _stopping: bool = False
    _runner: web.AppRunner | None = None
    _listener: asyncio.Server | None = None
    _admin: AdminServer | None = None
    _changed: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def admin_port(self) -> int:
        return self._admin.port if self._admin else 0

    async def run(self, stop: asyncio.Event, ready: asyncio.Event | None = None) -> None:
        """Serve until *stop* is set. Raises OSError if an address cannot be bound."""
        settings = self.simulator.settings
        app = self.simulator.app()
        app.on_response_prepare.append(self._close_if_stopping)
        self._runner = web.AppRunner(
            app, access_log=None, handler_cancellation=True, shutdown_timeout=_DRAIN_S
        )
        await self._runner.setup()
        try:
            await self._listen(settings.port)
            pages = SimulatorAdmin(self.simulator, self._on_change).pages()
            self._admin = await admin.serve(pages, settings.admin_host, settings.admin_port)
            log.info("listening", extra={"address": settings.host, "port": self.port})
            if ready is not None:
                ready.set()
            async with asyncio.TaskGroup() as group:
                follower = group.create_task(self._follow_faults())
                await stop.wait()
                follower.cancel()
            await self._drain()
        finally:
            self._close_listener()
            if self._admin is not None:
                await self._admin.close()
            await self._runner.cleanup()

    async def _drain(self) -> None:
        """Stop accepting connections, and wait up to `linger_s` for the open ones to end.

        Closing a keep-alive connection at once would lose a request that is already on its way, and a gateway
        cannot retry that.
        """
        self._stopping = True
        self._close_listener()
        server = self._runner.server if self._runner else None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.linger_s):
                while server is not None:
                    await asyncio.sleep(0.02)  # first, so that a connection just accepted is counted
                    if not server.connections:
                        return

    async def _close_if_stopping(self, _: web.Request, response: web.StreamResponse) -> None:
        if self._stopping:
            response.headers["Connection"] = "close"
            response.force_close()

    async def _follow_faults(self) -> None:
        """Keep the API listener and the capacity in line with the active faults, until cancelled.

        While the `down` fault is on, open connections are reset. When it is disabled or expires, the listener
        is reopened. The `capacity` fault is applied and undone likewise.
        """
        while True:
            end = self.simulator.faults.next_end()
            wait = None if end is None else max(0.0, end - self.simulator.now())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait):
                    await self._changed.wait()
            self._changed.clear()
            self.simulator.apply_capacity_fault()
            if self._is_down():
                # Connections that were accepted just as the listener closed appear only on the event loop's
                # next turn, and must be reset too.
                await asyncio.sleep(0)
                self._abort_connections()
            elif self._listener is None:
                await self._listen(self.port)

    def _on_change(self) -> None:
        if self._is_down():
            self._close_listener()
            self._abort_connections()
        self.simulator.apply_capacity_fault()
        self._changed.set()

    def _is_down(self) -> bool:
        return self.simulator.faults.active("down", self.simulator.now()) is not None

    async def _listen(self, port: int) -> None:
        assert self._runner is not None and self._runner.server is not None  # noqa: S101, PT018  # set by setup()
        loop = asyncio.get_running_loop()
        host = self.simulator.settings.host
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        listener = await loop.create_server(
            self._runner.server, host, port, family=family, backlog=_BACKLOG, reuse_address=True
        )
        self._listener = listener
        self.port = int(listener.sockets[0].getsockname()[1])

    def _close_listener(self) -> None:
        """Stop accepting connections now, and close the listener on the event loop's next turn.

        Closing it at once would make asyncio leak the connections that it has just accepted.
        """
        if self._listener is not None:
            loop = asyncio.get_running_loop()
            for sock in self._listener.sockets:
                loop.remove_reader(sock.fileno())
            loop.call_soon(self._listener.close)
            self._listener = None

    def _abort_connections(self) -> None:
        server = self._runner.server if self._runner else None
        for connection in list(server.connections) if server else []:
            if connection.transport is not None:
                connection.transport.abort()
