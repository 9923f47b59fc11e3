"""Entry point of `praxis-edge`: checks a configuration, shows it, or serves by it.

praxis-edge -c FILE       serve until SIGTERM or SIGINT, a second one waits for nobody; SIGHUP reloads
praxis-edge -c FILE -t    check everything, open no port: 0 and silence, or 1 and every problem
praxis-edge -c FILE -T    print it as it is understood, secrets covered
praxis-edge --version     say which gateway this is, and whether it is compiled
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import logging
import os
import secrets
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

from edge.admin import status_metrics
from edge.admin.certificate_expiry import material
from edge.admin.readiness import Readiness, routes
from edge.admin.secret_check import lost
from edge.chain import Chain
from edge.config.load import look
from edge.config.problems import ConfigRejected
from edge.overlay_reload import OverlayFile, follow_all, heard
from edge.server.build import build
from edge.server.config_dump import dump
from edge.server.config_reload import Reloader
from edge.server.lifecycle import Server
from edge.server.runtime_config import Built, Outside
from edge.telemetry.log_writer import Sink
from edge.telemetry.metrics import EdgeMetrics
from edge.telemetry.request_ids import Ids
from edge.tls import ListenerTls, TlsUnusable
from edge.version import BUILD, version, why_interpreted
from edge.wire.engine import Engine
from grid.telemetry import logs
from grid.telemetry.log_writer import raw_stdout

log = logging.getLogger("edge.main")

_GIVE_WAY_S = 0.00005
_LOOK_UPS = 16
"""Names looked up at once: one whose server does not answer takes a place for many seconds, and four, as is
usual, are soon taken."""
SAY_S = 1.0
"""Between two looks at readiness: operators read of it minutes later, and probes ask every few seconds."""

FIRST_FILE = """
listeners: [{name: public, address: "127.0.0.1:8080", filter_chains: [main]}]
filter_chains:
  - name: main
    filters:
      - {filter: router, routes: [{path_prefix: /, cluster: models}]}
      - {filter: load_balancer}
clusters: [{name: models, endpoints: ["127.0.0.1:8000"]}]
"""


def main(argv: Sequence[str] | None = None) -> int:
    """0 after a drain, a sound check or a dump; 1 when the configuration or an address cannot be used."""
    parser = argparse.ArgumentParser(
        "praxis-edge",
        description="The gateway of the grid. Serves until SIGTERM, takes over changes of its file at once.",
        epilog=f"A first file, for a model server on port 8000:\n{FIRST_FILE}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "-c", "--config", type=Path, metavar="FILE", help="default: $PRAXIS_CONFIG, else ./praxis.yaml"
    )
    only = parser.add_mutually_exclusive_group()
    only.add_argument("-t", "--validate", action="store_true", help="check everything and exit")
    only.add_argument("-T", "--dump", action="store_true", help="print the configuration, secrets covered")
    only.add_argument("--version", action="store_true", help="say which gateway this is and exit")
    given = parser.parse_args(argv)
    if given.version:
        why = why_interpreted()
        return _print(f"praxis-edge {version()} ({BUILD}{f': {why}' if why else ''})\n")
    file = given.config or Path(os.environ.get("PRAXIS_CONFIG") or "praxis.yaml")
    if given.config is None and not file.exists():
        parser.error(f"there is no {file} here: name the configuration with -c FILE")
    metrics = EdgeMetrics()
    sink = Sink(raw_stdout(), metrics.access_dropped)
    outside = Outside(time.monotonic, time.time, Ids(secrets.token_hex(8)).new, sink.take, metrics=metrics)
    try:
        built = build(look(file, os.environ), outside)
    except ConfigRejected as rejected:
        sys.stderr.write("".join(f"praxis-edge: {problem}\n" for problem in rejected.problems))
        return 1
    if given.dump:
        return _print(dump(built))
    return 0 if given.validate else _serve(file, built, outside, sink)


def _print(text: str) -> int:
    """0, or 1 when it could not be written whole. A reader that wants no more has what it wanted."""
    output, left = raw_stdout(), memoryview(text.encode())
    try:
        while left:
            left = left[output.write(left) or 0 :]
    except BrokenPipeError:
        return 0
    except OSError as error:
        sys.stderr.write(f"praxis-edge: cannot write to standard output: {error.strerror}\n")
        return 1
    return 0


def _serve(file: Path, built: Built, outside: Outside, sink: Sink) -> int:
    logs.configure(sink, built.loaded.gateway.runtime.log_level)
    log.info("starting", extra={"version": version(), "build": BUILD})
    if why := why_interpreted():
        log.warning("not compiled: a request costs twice the CPU", extra={"reason": why})
    # What is loaded now lives to the end: the collector need not look at it again, and seldom at the rest.
    gc.collect()
    gc.freeze()
    # A thread that parses an overlay is to give way within this, not within Python's 5 ms; ten times as long
    # costs the slowest requests beside it half a millisecond.
    sys.setswitchinterval(_GIVE_WAY_S)
    gc.set_threshold(50_000, 20, 50)
    try:
        with asyncio.Runner(loop_factory=_loop) as runner:
            error = runner.run(_run(file, built, outside, sink))
    finally:
        sink.finish()
    if error is not None:
        sys.stderr.write(f"praxis-edge: cannot listen: {error.strerror or error}\n")
    return 0 if error is None else 1


def _loop() -> asyncio.AbstractEventLoop:
    import uvloop

    os.environ.setdefault("UV_THREADPOOL_SIZE", str(_LOOK_UPS))
    return uvloop.new_event_loop()


async def _run(file: Path, built: Built, outside: Outside, sink: Sink) -> OSError | None:
    """Serves until a signal; the error when an address cannot be bound."""
    stop = asyncio.Event()
    async with Engine() as engine, AsyncExitStack() as stack:
        server = Server(engine, outside)
        readiness = Readiness(server, time.time)
        status_metrics.show(outside.metrics, readiness)
        apply = taking_over(server, readiness, built.status_tls)
        reloader = Reloader(
            built,
            lambda before: build(look(file, os.environ), outside, before),
            apply,
            outside.metrics.reloads,
            time.time,
            loaded_at=time.time(),
        )
        _on_signals(stop, server.hurry, reloader.ask)
        _warn(built)
        try:
            await server.start(built)
            readiness.material = await asyncio.to_thread(material, built)
            if built.loaded.gateway.admin is not None:
                from edge.admin import endpoints  # a third of the start-up time, which a check does not need

                shown = endpoints.Shown(server, reloader, readiness, outside.metrics)
                await endpoints.serve(stack, built, shown)
        except OSError as error:
            await server.stop(0)
            return error
        async with asyncio.TaskGroup() as group:
            reloading = group.create_task(reloader.run())
            tasks = [
                group.create_task(sink.run()),
                group.create_task(
                    follow_all(
                        lambda: overlay_files((server.built or built).chains),
                        time.time,
                        partial(heard, outside.metrics),
                    )
                ),
                group.create_task(say(readiness)),
            ]
            await stop.wait()
            reloading.cancel()  # what ends opens nothing any more
            now = server.built or built
            await server.stop(now.loaded.gateway.shutdown_timeout_secs)
            for task in tasks:
                task.cancel()
    return None


def taking_over(
    server: Server, readiness: Readiness, status_tls: ListenerTls | None
) -> Callable[[Built], Awaitable[None]]:
    """Takes another configuration into use, with all that depends on it. Raises OSError; then nothing
    changed."""

    async def apply(built: Built) -> None:
        found = await asyncio.to_thread(material, built)
        await server.apply(built)
        readiness.material = found
        if status_tls is not None:
            try:
                await asyncio.to_thread(status_tls.reload)
            except TlsUnusable as unusable:  # replaced between the check and now; the next event comes
                log.warning("certificate kept", extra={"listener": "status", "file": unusable.what})

    return apply


async def say(readiness: Readiness) -> None:
    """Looks whether secrets are still there, and logs changes of readiness, until cancelled."""
    while True:
        built = readiness.server.built
        secrets_in_use = built.secrets if built is not None else ()
        readiness.lost = await asyncio.to_thread(lost, secrets_in_use) if secrets_in_use else ()
        readiness.say()
        await asyncio.sleep(SAY_S)


def overlay_files(chains: Mapping[str, Chain]) -> dict[OverlayFile, int]:
    """The overlays that *chains* route by and want to be followed -> debounce in ms, the shortest asked
    for."""
    found: dict[OverlayFile, int] = {}
    for route in routes(chains):
        if route.followed is not None:
            file, debounce_ms = route.followed, route.debounce_ms
            found[file] = min(debounce_ms, found.get(file, debounce_ms))
    return found


def _warn(built: Built) -> None:
    """Says what in the configuration is not for production, once."""
    for name, is_on in built.loaded.gateway.insecure_options.model_dump().items():
        if is_on:
            log.warning("insecure option", extra={"option": name})
    for chain in built.loaded.gateway.filter_chains:
        for entry in chain.filters:
            if entry.options.get("demo_tenant") is not None:
                log.warning(
                    "demo tenant: not for production", extra={"chain": chain.name, "filter": entry.filter}
                )


def _on_signals(stop: asyncio.Event, hurry: Callable[[], None], reload: Callable[[], None]) -> None:
    def end() -> None:
        if stop.is_set():
            hurry()
        stop.set()

    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, end)
    loop.add_signal_handler(signal.SIGHUP, reload)


if __name__ == "__main__":
    sys.exit(main())
