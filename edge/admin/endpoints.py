"""Admin HTTP endpoints: probes, `/metrics`, `/status`, `/details`, `/usage`, `/config` and `/drain`.

`POST /drain` fails readiness while requests are still served, so a traffic manager can move clients away.
`DELETE /drain` restores it. `/readyz` can have its own address for the traffic manager, and `/status` its own
TLS address for the operator.
"""

import asyncio
import errno
import logging
import ssl
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack, suppress
from dataclasses import field
from pathlib import Path
from typing import Protocol

import msgspec

from edge.admin.readiness import Readiness, ServerView
from edge.admin.status import as_asked, full_status
from edge.config.redact import redact
from edge.config.values import split_address
from edge.money.usage_ledger import UsageLedger
from edge.server.key_report import is_running
from edge.server.runtime_config import RuntimeConfig
from edge.telemetry.metrics import EdgeMetrics
from edge.version import BUILD
from grid.contract.status import write_status
from grid.telemetry import admin
from grid.telemetry.admin import AdminResponse, AdminRoute
from grid.telemetry.binding import may_bind
from praxis_frozen import Frozen
from praxis_version import VERSION

log = logging.getLogger("edge.server")

_RETRY_S = 0.2


class ReloaderView(Protocol):
    """The reload statistics shown at `/details`."""

    loaded_at: float
    rejections: int
    last_rejection: str | None


class Endpoints(Protocol):
    """The source of the admin HTTP routes: all pages together, and `/readyz` and `/status` singly.

    Those two can also be served on addresses of their own.
    """

    def pages(self) -> Iterator[AdminRoute]: ...
    def readyz(self) -> AdminRoute: ...
    def status(self) -> AdminRoute: ...


class AdminPorts(Frozen):
    """The ports that the admin, readiness and status servers bound; 0 for one that is not configured."""

    admin: int = 0
    readiness: int = 0
    status: int = 0


class AdminEndpoints(Frozen):
    """Handlers of the admin endpoints."""

    server: ServerView
    reloader: ReloaderView
    readiness: Readiness
    metrics: EdgeMetrics
    started_at: float = field(default_factory=time.time)

    def pages(self) -> Iterator[AdminRoute]:
        yield admin.livez()
        yield self.readyz()
        yield admin.scrape(self.metrics.metrics)
        yield self.status()
        yield AdminRoute("/details", lambda _: admin.as_json(details(self.server, self.reloader)))
        yield AdminRoute("/usage", lambda _: usage_page(self.metrics.usage, self.started_at))
        yield AdminRoute("/config", lambda _: admin.as_json(redacted_config(self.server)))
        yield AdminRoute("/drain", lambda _: self.drain(enabled=True), "POST")
        yield AdminRoute("/drain", lambda _: self.drain(enabled=False), "DELETE")

    def readyz(self) -> AdminRoute:
        return admin.readyz(lambda: map(str, self.readiness.reasons()))

    def status(self) -> AdminRoute:
        def respond(query: bytes) -> AdminResponse:
            found = as_asked(full_status(self.readiness), query)
            return AdminResponse(200, write_status(found) + b"\n", "application/json")

        return AdminRoute("/status", respond, takes_query=True)

    def drain(self, *, enabled: bool) -> AdminResponse:
        self.server.draining = enabled
        self.readiness.log_changes()
        return admin.text("draining" if enabled else "serving", 202)


def usage_page(ledger: UsageLedger, started_at: float) -> AdminResponse:
    page = msgspec.json.encode({"since": ledger.since or started_at, "usage": ledger.report()})
    return AdminResponse(200, page + b"\n", "application/json")


def details(server: ServerView, reloader: ReloaderView) -> dict[str, object]:
    """Build the admin `/details` page: version, listeners, clusters and configuration reload status."""
    return server_details(server) | {"config": config_details(server.config, reloader)}


def config_details(config: RuntimeConfig | None, reloader: ReloaderView) -> dict[str, object]:
    return {
        "digest": config.digest if config else None,
        "loaded_at": reloader.loaded_at,
        "rejections": reloader.rejections,
        "last_rejection": reloader.last_rejection,
    }


def server_details(server: ServerView) -> dict[str, object]:
    """Describe the version, overload state, listeners and clusters for `/details`.

    Upstream endpoint addresses appear only with `admin.verbose`.
    """
    config = server.config
    gateway = config.loaded.gateway if config else None
    verbose = gateway is not None and gateway.admin is not None and gateway.admin.verbose
    connections = server.connections()
    clusters: dict[str, object] = {}
    for name, managed in (config.clusters if config else {}).items():
        endpoints = managed.cluster.endpoints
        clusters[name] = {"endpoints": len(endpoints), "healthy": sum(e.healthy for e in endpoints)}
        if verbose:
            clusters[name] = {str(e): {"healthy": e.healthy, "in_flight": e.in_flight} for e in endpoints}
    return {
        "version": VERSION,
        "build": BUILD,
        "overload": server.overload_reason,
        "listeners": {
            listener.name: {"address": listener.address, "connections": connections.get(listener.name, 0)}
            for listener in (gateway.listeners if gateway else [])
        },
        "clusters": clusters,
    }


def redacted_config(server: ServerView) -> object:
    """Return the active configuration with defaults filled in and secrets redacted."""
    return redact(server.config.effective()) if server.config else {}


async def serve(stack: AsyncExitStack, config: RuntimeConfig, endpoints: Endpoints) -> AdminPorts:
    """Serve the configured admin addresses until *stack* closes. Raises OSError."""
    model = config.loaded.gateway.admin
    if model is None:
        return AdminPorts()
    is_open = config.loaded.gateway.insecure_options.allow_public_admin
    confined = not (is_open or may_bind(split_address(model.address)[0]))
    admin_port = await _serve(stack, model.address, tuple(endpoints.pages()), confined=confined)
    readiness = status_port = 0
    if model.readiness_address is not None:
        readiness = await _serve(stack, model.readiness_address, (admin.livez(), endpoints.readyz()))
    if model.status is not None and config.status_tls is not None:
        pages, tls = (endpoints.status(),), config.status_tls.context
        status_port = await _serve(stack, model.status.address, pages, tls)
    return AdminPorts(admin_port, readiness, status_port)


async def serve_after_predecessor(stack: AsyncExitStack, config: RuntimeConfig, endpoints: Endpoints) -> None:
    """Like `serve`, but wait in the background for ports that this gateway's draining process still holds.

    Call this once the listeners are bound, which a process that has not begun to drain would prevent.
    """
    has_predecessor = is_running(Path(config.loaded.document.file))
    try:
        await _serve_all_or_none(stack, config, endpoints)
    except OSError as error:
        if error.errno != errno.EADDRINUSE or not has_predecessor:
            raise
        log.info("waiting for the admin ports", extra={"reason": "the previous process is still draining"})
        later = await stack.enter_async_context(AsyncExitStack())
        group = await stack.enter_async_context(asyncio.TaskGroup())
        stack.callback(group.create_task(_serve_when_free(later, config, endpoints)).cancel)


async def _serve_when_free(stack: AsyncExitStack, config: RuntimeConfig, endpoints: Endpoints) -> None:
    while True:
        await asyncio.sleep(_RETRY_S)
        with suppress(OSError):
            await _serve_all_or_none(stack, config, endpoints)
            return


async def _serve_all_or_none(stack: AsyncExitStack, config: RuntimeConfig, endpoints: Endpoints) -> None:
    async with AsyncExitStack() as attempt:
        await serve(attempt, config, endpoints)
        stack.push_async_exit(attempt.pop_all())


async def _serve(
    stack: AsyncExitStack,
    address: str,
    pages: tuple[AdminRoute, ...],
    tls: ssl.SSLContext | None = None,
    *,
    confined: bool = False,
) -> int:
    """Start one admin server that runs until *stack* closes, and return its port."""
    opened = await admin.serve(pages, *split_address(address), tls, confined=confined)
    stack.push_async_callback(opened.close)
    return opened.port
