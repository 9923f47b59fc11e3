"""Run an in-process gateway from configuration text, on free loopback ports."""

import asyncio
import itertools
import textwrap
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from edge.admin import endpoints, status_metrics
from edge.admin.certificate_expiry import read_expiry
from edge.admin.readiness import Readiness, overlay_files
from edge.config.load import load_partial
from edge.overlay_reload import count_reload, watch_overlays
from edge.serve import config_activator, monitor_readiness
from edge.server.build import build
from edge.server.config_reload import ConfigReloader
from edge.server.jwks_refresh import refresh_signing_keys
from edge.server.lifecycle import Server
from edge.server.runtime_config import ProcessContext, RuntimeConfig
from edge.wire.engine import Engine


@dataclass(slots=True)
class Edge:
    """A running gateway. file: its configuration. lines: access log lines. ports: admin ports."""

    file: Path
    server: Server
    reloader: ConfigReloader
    process: ProcessContext
    lines: list[bytes] = field(default_factory=list)
    ports: endpoints.AdminPorts = field(default_factory=endpoints.AdminPorts)
    readiness: Readiness | None = None

    @property
    def admin_port(self) -> int:
        return self.ports.admin

    def port(self, listener: str = "main") -> int:
        return self.server.open[listener].listener.port

    def url(self, listener: str = "main") -> str:
        return f"http://127.0.0.1:{self.port(listener)}"


def write(folder: Path, text: str) -> Path:
    """Atomically replace the configuration file in *folder*."""
    folder.mkdir(exist_ok=True)
    new, file = folder / ".praxis.yaml.new", folder / "praxis.yaml"
    new.write_text(textwrap.dedent(text))
    new.replace(file)
    return file


def outside(lines: list[bytes], now: Callable[[], float] = time.monotonic) -> ProcessContext:
    ids = itertools.count(1)
    return ProcessContext(
        now, time.time, lambda: f"id-{next(ids)}", lambda row: lines.append(row.line().encode())
    )


def built(file: Path, environ: Mapping[str, str] | None = None) -> RuntimeConfig:
    """Load and validate a configuration as `-t` does. Raises ConfigRejected."""
    return build(load_partial(file, environ or {}), outside([]), is_check=True)


@asynccontextmanager
async def edge(
    folder: Path, text: str | None, *, follow: bool = False, now: Callable[[], float] = time.monotonic
) -> AsyncIterator[Edge]:
    """Run a gateway for the duration of the block.

    text: None to use the existing file. follow: watch files and overlays; if false, the test calls
    `reloader.reload()` itself.
    """
    file = folder / "praxis.yaml" if text is None else write(folder, text)
    lines: list[bytes] = []
    everything = outside(lines, now)
    first = build(load_partial(file, {}), everything)
    async with Engine() as engine, AsyncExitStack() as stack:
        server = Server(engine, everything)
        readiness = Readiness(server, time.time, read_expiry(first))
        status_metrics.register_gauges(everything.metrics, readiness)
        reloader = ConfigReloader(
            first,
            lambda before: build(load_partial(file, {}), everything, before),
            config_activator(server, readiness, first.status_tls),
            everything.metrics.reloads,
            time.time,
            loaded_at=time.time(),
        )
        await server.start(first)
        shown = endpoints.AdminEndpoints(server, reloader, readiness, everything.metrics)
        ports = await endpoints.serve(stack, first, shown)
        made = Edge(file, server, reloader, everything, lines, ports, readiness)
        tasks = (
            (
                *_following(made, first),
                monitor_readiness(readiness),
                refresh_signing_keys(lambda: server.config),
            )
            if follow
            else ()
        )
        following = [asyncio.ensure_future(task) for task in tasks]
        try:
            yield made
        finally:
            for task in following:
                task.cancel()
            if following:
                await asyncio.wait(following)
            await server.stop(0)


def _following(made: Edge, first: RuntimeConfig) -> tuple[Coroutine[None, None, None], ...]:
    metrics = made.process.metrics
    overlays = watch_overlays(
        lambda: overlay_files((made.server.config or first).chains), time.time, partial(count_reload, metrics)
    )
    return made.reloader.run(), overlays
