"""Start, reconfigure and drain the gateway's listeners, health checks and overload monitor.

    start ─► serve ─► (apply)* ─► drain ─► stopped

`apply` takes a validated configuration. It opens new listeners, updates the remaining ones and drains removed
ones. Only binding an address can fail, and then the old configuration stays active.
"""

import asyncio
import contextlib
import logging
import socket
from dataclasses import dataclass, field, replace
from functools import partial

from edge.clusters.freeze_monitor import FreezeMonitor
from edge.clusters.health_check import HealthCheck, HealthCheckSettings
from edge.clusters.health_state import HealthThresholds
from edge.config.clusters import HealthCheck as CheckModel
from edge.config.limits import NO_LIMITS
from edge.config.model import Listener as ListenerModel
from edge.config.networks import CidrSet
from edge.config.short_expansion import ExpandedDocument
from edge.config.values import split_address
from edge.server import overload
from edge.server.health_report import HealthReport
from edge.server.key_sync import KeySync
from edge.server.lapsed_trust import retire_clients, retire_upstreams
from edge.server.owner_keeper import OwnerKeeper
from edge.server.quota_restore import restore_quotas
from edge.server.runtime_config import ProcessContext, RuntimeConfig
from edge.server.service import ChainService, OverloadState
from edge.server.tenant_suspension import lacks_a_default
from edge.server.usage_saver import UsageSaver, restore_usage
from edge.shared_memory import SharedMemory, SharedTable
from edge.tls import ListenerTls, TlsConfigError
from edge.wire.engine import Engine
from edge.wire.limits import Limits
from edge.wire.listener import Listener

log = logging.getLogger("edge.server")

_MEASURE_S = 0.25
_TRUST_CHECK_S = 5.0
_MAX_LISTENERS = 1000


@dataclass(slots=True)
class ActiveListener:
    """An open listener with its configuration, service and TLS contexts."""

    model: ListenerModel
    listener: Listener
    service: ChainService
    tls: ListenerTls | None


@dataclass(slots=True)
class Server:
    """The running gateway. While `draining`, readiness fails but requests are served until `stop`.

    inherited: in a worker, the supervisor's socket for each listener of the next configuration.
    """

    engine: Engine
    process: ProcessContext
    config: RuntimeConfig | None = None
    draining: bool = False
    overload_state: OverloadState = field(default_factory=OverloadState)
    open: dict[str, ActiveListener] = field(default_factory=dict)
    inherited: dict[str, socket.socket] = field(default_factory=dict)
    _checks: dict[str, asyncio.Task[None]] = field(default_factory=dict)
    _retiring: set[asyncio.Task[None]] = field(default_factory=set)
    _group: asyncio.TaskGroup = field(default_factory=asyncio.TaskGroup)
    _watch: asyncio.Task[None] | None = None
    _trust_checked_at: float = 0.0
    _usage_saver: UsageSaver = field(init=False)
    _owner_keeper: OwnerKeeper = field(init=False)
    _keeping_owners: asyncio.Task[None] | None = None
    _freeze_monitor: FreezeMonitor = field(init=False)
    _watching_freezes: asyncio.Task[None] | None = None
    _key_sync: KeySync = field(default_factory=KeySync)
    _syncing_keys: asyncio.Task[None] | None = None

    def __post_init__(self) -> None:
        self._usage_saver = UsageSaver(self.process.wall, self.process.metrics)
        self._owner_keeper = OwnerKeeper(self.process.wall)

    @property
    def _health_report(self) -> HealthReport:
        process = self.process
        return HealthReport(
            process.state.health, process.metrics, self.engine.connector, process.now, self._lacks_breaker
        )

    def lacks_shared_state(self) -> bool:
        lacks_keys = self._key_sync.lacks_shared_keys(self.config)
        return self._usage_saver.lacks_shared_spend or lacks_keys or lacks_a_default(self.config)

    @property
    def has_lost_usage(self) -> bool:
        """Whether the last save, at the stop, has failed."""
        return self._usage_saver.has_lost_usage

    def _lacks_breaker(self) -> bool:
        """Return whether this is the short form, or a site that has no `circuit_breaker` filter."""
        if self.config is None:
            return False
        loaded = self.config.loaded
        if loaded.gateway.topology is None:
            return isinstance(loaded.document, ExpandedDocument)
        steps = [step for chain in self.config.chains.values() for step in chain.steps]
        return all(step.name != "circuit_breaker" for step in steps)

    async def start(self, config: RuntimeConfig) -> None:
        """Start the background tasks, and activate *config*, which opens its listeners.

        If an address cannot be bound, this stops everything again and raises OSError.
        """
        await self._group.__aenter__()
        self.process.metrics.register_endpoint_gauges(
            lambda: self._endpoints(healthy_only=False),
            lambda: self._endpoints(healthy_only=True),
            self._panicking,
        )
        self.process.state.health.on_change = self._health_report.on_state_change
        self.process.metrics.server_states = self._health_report.states
        self.process.state.outbound.connector = self.engine.connector
        self._watch = self._group.create_task(self._measure())
        shared = self.process.state.shared
        self._freeze_monitor = FreezeMonitor(self.engine.connector, self._health_report.on_silence, shared)
        self._watching_freezes = self._group.create_task(self._freeze_monitor.run())
        if self.process.state.shared is None:  # otherwise the supervisor keeps the totals
            restore_usage(config, self.process.metrics.usage)
            restore_quotas(config, self.process.wall())
        self._usage_saver.follow(config)
        self._usage_saver.await_shared_spend()
        self._key_sync.await_shared_keys(config, has_never_served=self._usage_saver.has_never_served)
        self._group.create_task(self._usage_saver.run())
        self._owner_keeper.follow(config)
        self._keeping_owners = self._group.create_task(self._owner_keeper.run())
        self._syncing_keys = self._group.create_task(self._key_sync.run(lambda: self.config or config))
        try:
            await self.apply(config)
        except OSError:
            await self.stop(0)
            raise

    async def apply(self, config: RuntimeConfig) -> None:
        """Activate *config*: open, update and drain listeners, and switch filter chains and clusters.

        If a new address cannot be bound, this raises OSError and the old configuration stays active.
        """
        await self._key_sync.prepare(config, self.config)
        metrics = self.process.metrics
        metrics.listener.admit(config.chains)
        metrics.cluster.admit(config.clusters)
        opened = await self._open_new(config)
        for name, new in opened.items():
            old = self.open.pop(name, None)
            self.open[name] = new
            if old is not None:
                self._retire(old)
        for model in config.loaded.gateway.listeners:
            if model.name not in opened:
                self._refresh(self.open[model.name], model, config)
        for name in [name for name in self.open if name not in config.chains]:
            self._retire(self.open.pop(name))
        # The supervisor passes a socket for every listener. Those of listeners that stayed open are not
        # needed, and would leak.
        while self.inherited:
            self.inherited.popitem()[1].close()
        self._retire_chains(config)
        self._usage_saver.follow(config)
        self._owner_keeper.follow(config)
        self._swap_clusters(config)
        self._freeze_monitor.follow(config.clusters)
        self.process.store.activate(config.store[1] if config.store else None, self._group)
        self.engine.bodies.limit = overload.body_memory_limit(config.loaded.gateway)
        self.engine.busy_polling = config.loaded.gateway.runtime.busy_polling
        self.process.state.end()
        if self.config is not None and self.process.state.shared is None:
            warn_of_restart(self.config, config)
        if config.limits.inherited != (self.config.limits.inherited if self.config else NO_LIMITS):
            log.info(
                "inherited limits changed", extra={"note": "; ".join(config.limits.describe()) or "none"}
            )
        self.config = config
        self.retire_untrusted(self.process.wall())

    def retire_untrusted(self, now: float) -> None:
        """Close the client and upstream TLS connections whose peer's certificate is no longer trusted.

        Those are the peers that would fail a new handshake at the Unix time *now*.
        """
        self._trust_checked_at = self.process.now()
        clusters = self.config.clusters if self.config else {}
        count = retire_upstreams(self.engine.connector.upstreams, clusters, now)
        for opened in self.open.values():
            if opened.tls is not None:
                count += retire_clients(opened.listener, opened.tls, now)
        if count:
            log.warning("closing connections that are no longer trusted", extra={"count": count})

    async def stop(self, within_s: float) -> None:
        """Fail readiness, stop accepting and let requests finish; abort the rest after *within_s*.

        A listener that a reload replaced or removed keeps the time limit that it got then.
        """
        self.draining = True
        if self._watch is None:
            return
        if self.open:
            log.info("draining", extra={"wait_s": within_s})
        async with asyncio.TaskGroup() as group:
            drains = [group.create_task(o.listener.drain(within_s)) for o in self.open.values()]
        cut = sum(task.result() for task in drains)
        if self.open:
            log.info("drained", extra={"count": cut})
        self.open.clear()
        # Requests on replaced listeners must also end before the last usage save, or their spend is lost.
        if self._retiring:
            await asyncio.wait(self._retiring)
        self.process.state.outbound.connector = None
        self._usage_saver.stop()
        self._owner_keeper.stop()
        if self._keeping_owners is not None:
            await self._keeping_owners  # which needs the store
        await self.process.store.stop()
        for task in (*self._checks.values(), self._watch, self._watching_freezes, self._syncing_keys):
            if task is not None:
                task.cancel()
        self._watch = None
        await self._group.__aexit__(None, None, None)
        await self._key_sync.close()

    def cut_drain_short(self) -> None:
        """Stop waiting for requests on all draining listeners, including those that a reload replaced."""
        for listener in self.engine.listeners:
            listener.cut_drain_short()

    @property
    def overload_reason(self) -> str | None:
        """The resource limit that is shedding new requests, or None."""
        return self.overload_state.overload_reason

    def connections(self) -> dict[str, int]:
        """Return the number of open connections per listener."""
        return {name: len(opened.listener.connections) for name, opened in self.open.items()}

    async def _open_new(self, config: RuntimeConfig) -> dict[str, ActiveListener]:
        """Open the listeners that are new or changed their address or TLS: all of them or none."""
        opened: dict[str, ActiveListener] = {}
        try:
            for model in config.loaded.gateway.listeners:
                now = self.open.get(model.name)
                if now is None or not _same_socket(now.model, model):
                    opened[model.name] = await self._listen(model, config)
        except BaseException:
            for new in opened.values():
                new.listener.close()
            raise
        return opened

    def _listener_at(self, model: ListenerModel) -> Listener | None:
        """Return the open listener that has *model*'s configured address, or None.

        With port 0, which picks a free port, the listener's name must match too.
        """
        any_port = split_address(model.address)[1] == 0
        for name, now in self.open.items():
            if now.model.address == model.address and (name == model.name or not any_port):
                return now.listener
        return None

    async def _listen(self, model: ListenerModel, config: RuntimeConfig) -> ActiveListener:
        host, port = split_address(model.address)
        process = self.process
        service = ChainService(
            config.chains[model.name], self.engine.now, self.overload_state, process.metrics, model.name
        )
        tls = config.tls.get(model.name)
        if tls is not None:
            tls.untrusted = partial(process.metrics.trust_failures.add, "peer")
        listener = await self.engine.listen(
            service,
            host,
            port,
            limits=_limits(model, config),
            tls=tls.context if tls else None,
            verify_session=tls.verify_session if tls else None,
            max_connections=model.max_connections,
            share_with=self._listener_at(model),
            sock=self.inherited.pop(model.name, None),
        )
        if process.state.shared is not None:
            listener.count_all = partial(self._count_all, f"listener/{model.name}")
        log.info("listening", extra={"listener": model.name, "address": host, "port": listener.port})
        return ActiveListener(model, listener, service, tls)

    def _refresh(self, kept: ActiveListener, model: ListenerModel, config: RuntimeConfig) -> None:
        """Apply *config*'s filter chain and limits to a listener that stays open across a reload.

        Its certificates are read again too, if its TLS settings have `hot_reload`.
        """
        kept.service.chain = config.chains[model.name]
        kept.listener.limits = _limits(model, config)
        kept.listener.max_connections = model.max_connections
        kept.model = model
        if kept.tls is not None and model.tls is not None and model.tls.hot_reload:
            reload_certificates(kept.tls, model.name)

    def _count_all(self, key: str, own: int) -> int:
        """Publish this worker's connection count under *key*, and return the sum over all workers."""
        shared = self.process.state.shared
        if shared is None:
            return own
        table = connection_counts(shared)
        row = table.row(key, 0.0)
        if row < 0:
            return own
        table.set(row, own)
        return int(table.total(row))

    def _retire(self, old: ActiveListener) -> None:
        if old.listener.count_all is not None:
            old.listener.count_all(0)
            old.listener.count_all = None
        within_s = self.config.loaded.gateway.shutdown_timeout_secs if self.config else 0
        drain = self._group.create_task(_drain(old.listener, within_s))
        self._retiring.add(drain)
        drain.add_done_callback(self._retiring.discard)

    def _retire_chains(self, config: RuntimeConfig) -> None:
        """Mark the old filter chains as replaced, so that requests not yet sent upstream use the new ones."""
        for name, chain in (self.config.chains if self.config else {}).items():
            if chain is not config.chains.get(name):
                chain.successor = config.chains.get(name)
                chain.is_retired = True

    def _swap_clusters(self, config: RuntimeConfig) -> None:
        before = self.config.clusters if self.config else {}
        for name, live in config.clusters.items():
            live.activate_tls()
            live.cluster.connected = self.process.metrics.connect.cell(name)
            if name in before and before[name].cluster is live.cluster:
                continue
            self._stop_check(name)
            if live.model.health_check is not None:
                settings = _check_settings(live.model.health_check)
                check = HealthCheck(live.cluster, settings, self._health_report.on_endpoint_change)
                self._checks[name] = self._group.create_task(check.run())
        for name, live in before.items():
            if name not in config.clusters:
                self._stop_check(name)
            if name not in config.clusters or config.clusters[name].cluster is not live.cluster:
                live.cluster.close()

    def _endpoints(self, *, healthy_only: bool) -> dict[tuple[str, ...], float]:
        return {
            (name,): sum(e.healthy or not healthy_only for e in live.cluster.endpoints)
            for name, live in (self.config.clusters if self.config else {}).items()
        }

    def _panicking(self) -> dict[tuple[str, ...], float]:
        clusters = self.config.clusters if self.config else {}
        return {(name,): float(live.cluster.panicking) for name, live in clusters.items()}

    def _stop_check(self, name: str) -> None:
        check = self._checks.pop(name, None)
        if check is not None:
            check.cancel()
            self.process.state.health.restore(name, "reconfigured")

    def _close_idle(self, descriptors: int) -> None:
        """Close up to *descriptors* idle client connections, to free file descriptors for new clients."""
        for opened in self.open.values():
            descriptors -= opened.listener.close_idle(descriptors)

    async def _measure(self) -> None:
        """Sample resource usage and update the overload state, until cancelled.

        This also closes idle connections when file descriptors run short, and regularly ends connections that
        are no longer trusted.
        """
        while True:
            if self.config is not None:
                connections = self._count_all("all", sum(self.connections().values()))
                load = overload.measure(connections)
                self.process.metrics.open_fds.set(load.descriptors)
                self.process.metrics.resident_bytes.set(load.memory)
                limits = overload.resource_limits(self.config.loaded.gateway.runtime)
                overload_reason = overload.exceeded_limit(load, limits)
                if overload_reason == "file_descriptors":
                    self._close_idle(load.descriptors - (limits.descriptors or 0))
                if overload_reason != self.overload_state.overload_reason:
                    log.warning("overload", extra={"state": overload_reason or "over"})
                self.overload_state.overload_reason = overload_reason
            if self.process.now() - self._trust_checked_at >= _TRUST_CHECK_S:
                self.retire_untrusted(self.process.wall())
            await asyncio.sleep(_MEASURE_S)


def connection_counts(shared: SharedMemory) -> SharedTable:
    """Return the shared table of the workers' client connections, per listener and in total."""
    return shared.table("connections", _MAX_LISTENERS + 1, held=True)


def reload_certificates(tls: ListenerTls, listener: str) -> None:
    try:
        tls.reload()
    # The files were valid when the configuration was built, so they have changed since, as during a rotation.
    # That change triggers another reload.
    except TlsConfigError as unusable:
        log.warning("certificate kept", extra={"listener": listener, "file": unusable.what})


def warn_of_restart(before: RuntimeConfig, after: RuntimeConfig) -> None:
    """Log a warning if `admin` or `runtime.threads` has changed, which only a restart applies."""
    old, new = before.loaded.gateway, after.loaded.gateway
    if old.admin != new.admin:
        log.warning("needs a restart", extra={"option": "admin"})
    if old.runtime.workers != new.runtime.workers:
        log.warning("needs a restart", extra={"option": "runtime.threads"})


async def _drain(listener: Listener, within_s: float) -> None:
    with contextlib.suppress(asyncio.CancelledError):
        await listener.drain(within_s)


def _same_socket(before: ListenerModel, after: ListenerModel) -> bool:
    return before.address == after.address and before.tls == after.tls


def _limits(model: ListenerModel, config: RuntimeConfig) -> Limits:
    sizes = config.loaded.gateway.body_limits
    limits = Limits(body_bytes=sizes.max_request_bytes, response_bytes=sizes.max_response_bytes or 0)
    if model.downstream_read_timeout_ms is not None:
        limits = replace(limits, body_idle_s=model.downstream_read_timeout_ms / 1000)
    if model.downstream_keepalive_timeout_ms is not None:
        limits = replace(limits, keepalive_s=model.downstream_keepalive_timeout_ms / 1000)
    if model.stream_keepalive_ms is not None:
        interval_s = model.stream_keepalive_ms / 1000
        limits = replace(limits, stream_keepalive_s=interval_s, starts_streams=model.keepalive_before_headers)
    if model.proxy_protocol is not None:
        limits = replace(limits, trusted_proxies=CidrSet(model.proxy_protocol.trusted_proxies))
    return limits


def _check_settings(model: CheckModel) -> HealthCheckSettings:
    return HealthCheckSettings(
        model.type,
        model.path,
        model.expected_status,
        model.interval_ms / 1000,
        model.timeout_ms / 1000,
        HealthThresholds(model.unhealthy_threshold, model.healthy_threshold),
        HealthThresholds(model.passive_unhealthy_threshold, model.passive_healthy_threshold),
    )
