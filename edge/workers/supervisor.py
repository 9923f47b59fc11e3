"""The supervisor: it binds the listeners, keeps the workers running and serves the admin endpoints.

It handles no requests. It alone watches files, and it always holds the active configuration and overlay,
which a new worker inherits. A reload has two phases: every worker builds the configuration, and they activate
it only if all of them have read the same files as the supervisor.
"""

import asyncio
import logging
import os
import signal
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from edge.admin import endpoints
from edge.admin.readiness import overlay_files
from edge.clusters.freeze_monitor import activity_tables
from edge.config.limits import Suspension
from edge.overlay_reload import OverlayFile, count_reload, watch_overlays
from edge.routing.overlay_store import ReloadOutcome
from edge.server.config_reload import ConfigReloader, WorkersDisagree
from edge.server.key_report import report_key_access
from edge.server.lifecycle import connection_counts, reload_certificates, warn_of_restart
from edge.server.quota_restore import restore_quotas
from edge.server.runtime_config import ProcessContext, RuntimeConfig
from edge.server.usage_saver import restore_usage
from edge.shared_memory import SharedMemory
from edge.telemetry.metrics import register_worker_metrics
from edge.tls import ListenerTls
from edge.workers import messages, sockets
from edge.workers.admin import SupervisorEndpoints
from edge.workers.channel import ChannelEnd, channel_pair
from edge.workers.fork import InlineExecutor, fork, outside_tasks
from edge.workers.log_relay import LogRelay
from edge.workers.merge import to_families
from edge.workers.pool import WorkerPool, WorkerProcess
from edge.workers.worker import WorkerStart
from grid.telemetry.metrics import Metrics

log = logging.getLogger("edge.workers")

_RESTART_S = 1.0  # the shortest time between two starts of one worker
# The supervisor and every worker process the same reload, so a sum would count it several times. These
# metrics come from the supervisor alone.
_COUNTED_HERE = (
    "praxis_config_reloads",
    "praxis_config_rejected",
    "praxis_overlay_reloads",
    "praxis_overlay_rejections",
)


@dataclass(slots=True)
class Supervisor:
    """The parent process, which keeps `shared.workers` worker processes running.

    `build` builds the next configuration, as in ConfigReloader. `run_worker` is a worker's main function.
    `has_failed` becomes true if a worker exits with an error during the stop.
    """

    config: RuntimeConfig
    process: ProcessContext
    shared: SharedMemory
    build: Callable[[RuntimeConfig], RuntimeConfig]
    run_worker: Callable[[WorkerStart], None]
    relay: LogRelay
    pool: WorkerPool = field(default_factory=WorkerPool)
    has_failed: bool = False
    _sockets: dict[str, sockets.BoundSocket] = field(default_factory=dict)
    _changing: asyncio.Lock = field(default_factory=asyncio.Lock)  # no worker starts during a reload
    _offered: dict[Path, tuple[int, float | None]] = field(default_factory=dict)
    _metrics: Metrics = field(default_factory=Metrics)
    _status_tls: ListenerTls | None = None
    _built_digest: str = ""
    _restarts: int = 0
    _draining: bool = False
    _stops: int = 0

    async def run(self) -> OSError | None:
        """Serve until a stop signal. Return the error if an address cannot be bound."""
        loop = asyncio.get_running_loop()
        loop.set_default_executor(InlineExecutor())
        self._register_metrics()
        restore_usage(self.config, self.pool.usage)
        restore_quotas(self.config, self.process.wall())
        connection_counts(self.shared)  # only the supervisor can create a table
        activity_tables(self.shared)
        self._status_tls = self.config.status_tls
        reloads = self.process.metrics.reloads
        reloader = ConfigReloader(
            self.config,
            self._build,
            self._apply,
            reloads,
            time.time,
            time.time(),
            on_revoke=self._revoke,
            on_suspend=self._suspend,
        )
        self.process.metrics.is_config_rejected = reloader.is_rejected
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._stop)
        loop.add_signal_handler(signal.SIGHUP, reloader.request_reload)
        async with AsyncExitStack() as stack:
            try:
                self._sockets = sockets.bind(self.config.loaded.gateway.listeners, {})
                pages = SupervisorEndpoints(self.pool, reloader, self._families, self._set_draining)
                await endpoints.serve_after_predecessor(stack, self.config, pages)
            except OSError as error:
                return error
            async with asyncio.TaskGroup() as group:
                workers = [group.create_task(self._keep_running(n)) for n in range(self.shared.workers)]
                overlays = watch_overlays(
                    lambda: overlay_files(self.config.chains),
                    time.time,
                    partial(count_reload, self.process.metrics),
                    self._offer_overlay,
                )
                key_report = report_key_access(Path(self.config.loaded.document.file), lambda: self.config)
                tasks = [
                    group.create_task(job)
                    for job in (reloader.run(), overlays, key_report, self.pool.run_heartbeat())
                ]
                await asyncio.wait(workers)
                for task in tasks:
                    task.cancel()
        return None

    def _stop(self) -> None:
        self._stops += 1
        sockets.close(self._sockets)
        self.pool.send(messages.Stop())

    def _set_draining(self, enabled: bool) -> None:
        self._draining = enabled
        self.pool.send(messages.SetDraining(enabled))

    async def _keep_running(self, index: int) -> None:
        """Run worker *index* and its replacements until shutdown."""
        while True:
            started_at = time.monotonic()
            try:
                async with self._changing:
                    worker = None if self._stops else await self._start(index)
            except OSError as error:
                log.error("cannot start a worker", extra={"reason": error.strerror})
                await asyncio.sleep(_RESTART_S)
                continue
            if worker is None:
                return
            code = await worker.wait(self.pool.usage)
            self.pool.retire(worker)
            self.shared.release(index)
            if code or not self._stops:
                how = f"signal {-code}" if code < 0 else f"exit code {code}"
                log.error("worker died", extra={"pid": worker.pid, "reason": how})
            if self._stops:
                self.has_failed |= code > 0
                return
            self._restarts += 1
            await asyncio.sleep(started_at + _RESTART_S - time.monotonic())

    async def _start(self, index: int) -> WorkerProcess:
        """Start a worker. Raises OSError."""
        ours, theirs = channel_pair()
        with closing(theirs):
            reader, writer = await asyncio.open_connection(sock=ours.messages)

            # The worker joins the pool in the same step as the fork. Otherwise it could miss a command that
            # is sent in between, such as a key revocation.
            def join_pool() -> WorkerProcess:
                self.pool.workers.append(WorkerProcess(self._fork(index, theirs), ours, reader, writer))
                return self.pool.workers[-1]

            worker = await outside_tasks(join_pool)
        log.info("worker started", extra={"pid": worker.pid})
        return worker

    def _fork(self, index: int, end: ChannelEnd) -> int:
        listening = {name: bound.socket for name, bound in self._sockets.items()}
        start = WorkerStart(self.config, listening, end, self._draining)
        keep = {sock.fileno() for sock in (*listening.values(), end.messages, end.descriptors)}
        logs, stdout = os.pipe()
        try:
            self.relay.follow(logs)
            return fork(partial(self._become_worker, index, start), keep, stdout)
        finally:
            os.close(stdout)

    def _become_worker(self, index: int, start: WorkerStart) -> None:
        self.shared.worker = index
        if not self._stops:
            self.run_worker(start)

    def _build(self, before: RuntimeConfig) -> RuntimeConfig:
        config = self.build(before)
        self._built_digest = config.digest  # the reloader clears the digest when it wants another look
        return config

    async def _apply(self, config: RuntimeConfig) -> None:
        """Activate *config* in every worker or in none. Raises OSError or WorkersDisagree."""
        async with self._changing:
            results = await self.pool.ask(messages.Prepare(self.shared.regions))
            digests = {result.digest for result in results if isinstance(result, messages.Prepared)}
            if self._stops:
                raise asyncio.CancelledError  # a reload must not open listeners during shutdown
            if "" in digests or digests - {self._built_digest}:
                raise WorkersDisagree
            bound = sockets.bind(config.loaded.gateway.listeners, self._sockets)
            for worker in self.pool.workers:
                try:
                    worker.end.send_sockets([each.socket for each in bound.values()])
                except OSError:
                    worker.kill()
            sockets.close(self._sockets)
            before, self.config, self._sockets = self.config, config, bound
            self.process.state.end()
            warn_of_restart(before, config)
            await self.pool.ask(messages.Commit(list(bound)))
            self._offered.clear()  # a new filter may follow a file that the workers have already been sent
            if self._status_tls is not None:
                reload_certificates(self._status_tls, "status")

    def _revoke(self, keys: dict[str, set[bytes]]) -> None:
        self.pool.send(messages.Revoke(keys))

    def _suspend(self, tenants: dict[str, list[Suspension]]) -> None:
        self.pool.send(messages.Suspend(tenants))

    def _offer_overlay(self, file: OverlayFile, now: float) -> ReloadOutcome:
        """Reload an overlay file in the supervisor, send new content to the workers, and return the outcome.

        The workers do not read the file themselves, so all of them accept and reject the same overlays.
        """
        content, modified_at = file.read()
        outcome = file.offer(content, now, modified_at)
        seen = hash(content), modified_at
        if outcome is not ReloadOutcome.UNCHANGED or self._offered.get(file.path) != seen:
            self._offered[file.path] = seen
            self.pool.send(messages.OfferOverlay(str(file.path), content, now, modified_at))
        return outcome

    def _register_metrics(self) -> None:
        own, dropped = self._metrics, self.process.metrics.access_dropped
        register_worker_metrics(own, lambda: len(self.pool.workers), lambda: self._restarts)
        own.counter(dropped.name, dropped.help, read=lambda: {(): self.relay.dropped + dropped.value()})

    def _families(self) -> list[messages.Family]:
        reloads = (
            metric for metric in self.process.metrics.metrics.collect() if metric.name in _COUNTED_HERE
        )
        return [
            *(family for family in self.pool.families() if family.name not in _COUNTED_HERE),
            *to_families([*reloads, *self._metrics.collect()]),
        ]
