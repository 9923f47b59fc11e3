"""Build the gateway from its configuration, and then check, dump or serve it."""

import argparse
import asyncio
import gc
import logging
import os
import secrets
import signal
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from edge.admin import status_metrics
from edge.admin.certificate_expiry import read_expiry
from edge.admin.readiness import Readiness, overlay_files
from edge.admin.secret_check import find_missing_secrets
from edge.cli.output import print_text
from edge.config.load import load, load_partial
from edge.overlay_reload import count_reload, watch_overlays
from edge.server.build import build
from edge.server.config_dump import dump, dump_expansion
from edge.server.config_reload import ConfigReloader
from edge.server.jwks_refresh import refresh_signing_keys
from edge.server.key_report import report_key_access
from edge.server.lifecycle import Server, reload_certificates
from edge.server.overload import raise_descriptor_limit
from edge.server.runtime_config import ProcessContext, RuntimeConfig
from edge.server.span_export import export_spans
from edge.server.usage_saver import UsageLost, published_prices, require_books
from edge.shared_memory import SharedMemory
from edge.telemetry.log_writer import LogWriter
from edge.telemetry.metrics import EdgeMetrics
from edge.telemetry.request_ids import RequestIdGenerator
from edge.tls import ListenerTls
from edge.version import BUILD, HOW_TO_COMPILE, why_interpreted
from edge.wire.engine import Engine
from grid.telemetry import logs
from grid.telemetry.log_writer import raw_stdout
from praxis_version import VERSION

if TYPE_CHECKING:
    from edge.workers.worker import WorkerStart

log = logging.getLogger("edge.main")

_SWITCH_INTERVAL_S = 0.00005
_DNS_THREADS = 16
"""The number of threads for DNS lookups.

An unresponsive server blocks a thread for seconds, so the default of 4 is too few.
"""
READINESS_INTERVAL_S = 1.0
"""The seconds between the gateway's checks that its secret files exist, and logs of readiness changes."""


def start(args: argparse.Namespace, file: Path) -> int:
    """Build the configuration, then expand, check, dump or serve it, and return the exit code.

    Raises ConfigRejected.
    """
    if args.expand:
        return print_text(dump_expansion(load(file, os.environ)))
    metrics = EdgeMetrics()
    log_writer = LogWriter(raw_stdout(), metrics.access_dropped)
    ids = RequestIdGenerator(secrets.token_hex(8))
    process = ProcessContext(
        time.monotonic,
        time.time,
        ids.new,
        log_writer.take,
        metrics=metrics,
    )
    loaded = load_partial(file, os.environ)
    if loaded.gateway.runtime.workers > 1:
        process.state.shared = SharedMemory(loaded.gateway.runtime.workers)
    config = build(loaded, process, is_check=args.validate)
    if args.dump:
        return print_text(dump(config))
    if args.validate:
        return _report_valid(config)
    try:
        return _serve(file, config, process, log_writer, ids)
    except UsageLost:
        return 1  # the log has the totals


def _report_valid(config: RuntimeConfig) -> int:
    for warning in config.loaded.warnings:
        sys.stderr.write(f"praxis-edge: warning: {warning}\n")
    lines = [*config.limits.describe(), *published_prices(config, time.time())]
    return print_text("".join(f"{line}\n" for line in lines))


def _serve(
    file: Path, config: RuntimeConfig, process: ProcessContext, log_writer: LogWriter, ids: RequestIdGenerator
) -> int:
    require_books(config)
    logs.configure(log_writer, config.loaded.gateway.runtime.log_level)
    log.info("starting", extra={"version": VERSION, "build": BUILD})
    if why := why_interpreted():
        log.warning(
            "not compiled: a request costs twice the CPU", extra={"reason": why, "note": HOW_TO_COMPILE}
        )
    # Objects loaded so far live until exit, so exclude them from garbage collection and collect rarely.
    gc.freeze()
    # Make the overlay parsing thread release the GIL sooner than Python's default 5 ms. An interval ten times
    # longer adds 0.5 ms to tail latency.
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    gc.set_threshold(50_000, 20, 50)
    raise_descriptor_limit()
    _warn(config)
    if process.state.shared is None:
        error = _run_server(file, config, process, log_writer, None)
    else:
        error = _supervise(file, config, process, log_writer, ids, process.state.shared)
    if error is not None:
        sys.stderr.write(f"praxis-edge: cannot listen: {error.strerror or error}\n")
    return 0 if error is None else 1


def _run_server(
    file: Path,
    config: RuntimeConfig,
    process: ProcessContext,
    log_writer: LogWriter,
    worker: WorkerStart | None,
) -> OSError | None:
    try:
        with asyncio.Runner(loop_factory=_loop) as runner:
            return runner.run(_run(file, config, process, log_writer, worker))
    finally:
        log_writer.finish()


def _supervise(
    file: Path,
    config: RuntimeConfig,
    process: ProcessContext,
    log_writer: LogWriter,
    ids: RequestIdGenerator,
    shared: SharedMemory,
) -> OSError | None:
    """Run several workers until a stop signal. Return the error if an address cannot be bound."""
    from edge.workers.log_relay import LogRelay
    from edge.workers.supervisor import Supervisor

    level = config.loaded.gateway.runtime.log_level

    def run_worker(start: WorkerStart) -> None:
        ids.restart(secrets.token_hex(8))
        log_writer.restart(raw_stdout())
        process.metrics.access_dropped.cell().value = 0
        logs.configure(log_writer, level).addFilter(_add_pid)
        try:
            error = _run_server(file, start.config, process, log_writer, start)
        except UsageLost:
            sys.exit(1)
        if error:
            raise error

    async def run() -> OSError | None:
        async with asyncio.TaskGroup() as group:
            writing = group.create_task(log_writer.run())
            rebuild = partial(_rebuild, file, process)
            supervisor = Supervisor(config, process, shared, rebuild, run_worker, relay)
            error = await supervisor.run()
            writing.cancel()
        if supervisor.has_failed:
            raise UsageLost
        return error

    relay = LogRelay(raw_stdout())
    log_writer.background.output = relay
    try:
        return asyncio.run(
            run()
        )  # not uvloop, whose thread pool and signal state a forked worker would inherit
    finally:
        relay.finish()
        log_writer.finish()


def _add_pid(record: logging.LogRecord) -> bool:
    record.pid = os.getpid()
    return True


def _rebuild(file: Path, process: ProcessContext, before: RuntimeConfig) -> RuntimeConfig:
    return build(load_partial(file, os.environ), process, before)


def _loop() -> asyncio.AbstractEventLoop:
    import uvloop

    os.environ.setdefault("UV_THREADPOOL_SIZE", str(_DNS_THREADS))
    return uvloop.new_event_loop()


async def _run(
    file: Path,
    config: RuntimeConfig,
    process: ProcessContext,
    log_writer: LogWriter,
    worker: WorkerStart | None,
) -> OSError | None:
    """Serve until stopped, alone or as a *worker*. Return the error if an address cannot be bound.

    Raises UsageLost if the last save of usage has failed.
    """
    stop, drained = asyncio.Event(), asyncio.Event()
    async with Engine() as engine, AsyncExitStack() as stack:
        server = Server(engine, process)
        readiness = Readiness(server, time.time)
        status_metrics.register_gauges(process.metrics, readiness)
        rebuild = partial(_rebuild, file, process)
        apply = config_activator(server, readiness, None if worker else config.status_tls)
        reloader = ConfigReloader(
            config,
            rebuild,
            apply,
            process.metrics.reloads,
            time.time,
            loaded_at=time.time(),
        )
        process.metrics.is_config_rejected = reloader.is_rejected
        if worker is None:
            _on_signals(stop, server.cut_drain_short, reloader.request_reload)
        else:
            server.inherited, server.draining = worker.sockets, worker.draining
        serve_admin = None
        if config.loaded.gateway.admin is not None and worker is None:
            # This import takes a third of the start-up time and blocks the event loop. If it ran after
            # `server.start`, the first request to the store would time out.
            from edge.admin import endpoints

            pages = endpoints.AdminEndpoints(server, reloader, readiness, process.metrics)
            serve_admin = partial(endpoints.serve_after_predecessor, stack, config, pages)
        try:
            await server.start(config)
            readiness.certificates = await asyncio.to_thread(read_expiry, config)
            if serve_admin is not None:
                await serve_admin()
        except OSError as error:
            await server.stop(0)
            return error
        async with asyncio.TaskGroup() as group:
            exporting = group.create_task(export_spans(lambda: server.config, drained))
            tasks = [
                group.create_task(log_writer.run()),
                group.create_task(monitor_readiness(readiness)),
                group.create_task(refresh_signing_keys(lambda: server.config)),
            ]
            if worker is None:
                reloading = group.create_task(reloader.run())
                overlays = watch_overlays(
                    lambda: overlay_files((server.config or config).chains),
                    time.time,
                    partial(count_reload, process.metrics),
                )
                tasks.append(group.create_task(overlays))
                tasks.append(group.create_task(report_key_access(file, lambda: reloader.config)))
                await stop.wait()
                reloading.cancel()  # a reload must not open listeners during shutdown
            else:
                from edge.workers.worker import SupervisorLink

                link = SupervisorLink(worker.end, server, readiness, rebuild, apply, stop)
                tasks.append(group.create_task(link.run()))
                await stop.wait()
            now = server.config or config
            await server.stop(now.loaded.gateway.shutdown_timeout_secs)
            drained.set()
            await exporting
            for task in tasks:
                task.cancel()
    if server.has_lost_usage:
        raise UsageLost
    return None


def config_activator(
    server: Server, readiness: Readiness, status_tls: ListenerTls | None
) -> Callable[[RuntimeConfig], Awaitable[None]]:
    """Return an async callback that makes the running server use a reloaded configuration.

    If the callback raises OSError, nothing has changed.
    """

    async def apply(config: RuntimeConfig) -> None:
        found = await asyncio.to_thread(read_expiry, config)
        await server.apply(config)
        readiness.certificates = found
        if status_tls is not None:
            await asyncio.to_thread(reload_certificates, status_tls, "status")

    return apply


async def monitor_readiness(readiness: Readiness) -> None:
    """Check that secret files still exist and log readiness changes, until cancelled."""
    while True:
        config = readiness.server.config
        secrets_in_use = config.secrets if config is not None else ()
        readiness.missing_secrets = (
            await asyncio.to_thread(find_missing_secrets, secrets_in_use) if secrets_in_use else ()
        )
        readiness.log_changes()
        await asyncio.sleep(READINESS_INTERVAL_S)


def _warn(config: RuntimeConfig) -> None:
    """Log a warning for each `insecure_options` setting that is on, and for each `demo_tenant`."""
    for name, is_on in config.loaded.gateway.insecure_options.model_dump().items():
        if is_on:
            log.warning("insecure option", extra={"option": name})
    for chain in config.loaded.gateway.filter_chains:
        for entry in chain.filters:
            if entry.options.get("demo_tenant") is not None:
                log.warning(
                    "demo tenant: not for production", extra={"chain": chain.name, "filter": entry.filter}
                )


def _on_signals(stop: asyncio.Event, cut_drain_short: Callable[[], None], reload: Callable[[], None]) -> None:
    def end() -> None:
        if stop.is_set():
            cut_drain_short()
        stop.set()

    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, end)
    loop.add_signal_handler(signal.SIGHUP, reload)
