"""Notice servers that have frozen, and end the requests that wait there.

The kernel accepts connections for a frozen process, so only an HTTP request shows it. A busy server may not
get round to that request either, so its output on any other request counts as an answer.

A cluster with a `freeze_check` is checked all the time, and is reported as down when it falls silent. A
cluster whose health something else judges, an HTTP `health_check` or Grid's operator, is checked only while
requests wait there without output. That serves only to end them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from edge.clusters.build import ManagedCluster
from edge.clusters.silence import Silence
from edge.shared_memory import SharedMemory, SharedTable
from edge.wire.connector import Connector
from edge.wire.dns import DnsResolver
from edge.wire.health_probe import probe_silence
from edge.wire.pool import Cluster, Endpoint
from grid.contract.inference import FROZEN_AFTER_S

_TICK_S: Final = 0.5
_CHECK_EVERY_S: Final = 2.0
_CHECK_WAITING_AFTER_S: Final = 3.0
_MAX_SHARED_SERVERS: Final = 4096


@dataclass(slots=True)
class _Watch:
    """The checks of one endpoint.

    is_constant: True for a `freeze_check`, and False if it is checked only while requests wait.
    needs_failed_checks: True if a configured health check must have failed too, before requests end.
    is_retired: True once a reload has removed the endpoint. It is watched until its last request ends.
    reads: the count of reads from the server at the last tick.
    """

    cluster: Cluster
    endpoint: Endpoint
    path: str
    is_constant: bool
    needs_failed_checks: bool
    is_retired: bool = False
    reads: float = 0.0
    silence: Silence = field(default_factory=Silence)
    check: asyncio.Task[None] | None = None

    @property
    def server(self) -> tuple[str, str]:
        """The cluster's name and the endpoint's address, which outlast a change of the cluster's settings."""
        return self.cluster.name, str(self.endpoint)

    def cancel_check(self) -> None:
        if self.check is not None:
            self.check.cancel()
            self.check = None


class FreezeMonitor:
    """Watches all servers that can be checked.

    report: called for a cluster with a `freeze_check`, with True on each tick while it is down, and with
        False once when it answers again.
    shared: the memory through which workers learn of each other's reads; None in a single process.
    """

    def __init__(
        self, connector: Connector, report: Callable[[Cluster, bool], None], shared: SharedMemory | None
    ) -> None:
        self._connector = connector
        self._report = report
        self._shared_reads = None if shared is None else read_counts(shared)
        self._resolver = DnsResolver()
        self._watches: dict[Endpoint, _Watch] = {}
        self._down: set[Endpoint] = set()

    def follow(self, clusters: Mapping[str, ManagedCluster]) -> None:
        """Watch the endpoints of a newly activated configuration. Known servers keep their silence."""
        wanted = {watch.endpoint: watch for watch in _watches_for(clusters.values())}
        checked = {watch.server: watch for watch in self._watches.values() if watch.is_constant}
        for endpoint, watch in self._watches.items():
            if endpoint in wanted:
                watch.path = wanted.pop(endpoint).path
                watch.is_retired = False
            else:
                watch.is_retired = True
                watch.is_constant = False
                self._tell(watch, is_down=False)
        for watch in wanted.values():
            former = checked.get(watch.server)
            if former is not None and watch.is_constant:
                watch.silence = replace(former.silence)
                watch.reads = former.reads
                self._tell(watch, is_down=watch.silence.is_down)
        self._watches |= wanted

    async def run(self) -> None:
        """Check the servers until cancelled."""
        clock = asyncio.get_running_loop().time
        async with asyncio.TaskGroup() as checks:
            while True:
                began_at = clock()
                await asyncio.sleep(_TICK_S)
                elapsed_s = clock() - began_at
                for watch in tuple(self._watches.values()):
                    self._tick(watch, elapsed_s, checks)

    def _tick(self, watch: _Watch, elapsed_s: float, checks: asyncio.TaskGroup) -> None:
        endpoint = watch.endpoint
        has_output = self._has_new_reads(watch)
        if not watch.is_constant and (has_output or not endpoint.in_flight):
            watch.cancel_check()
            watch.silence.note_answer()
            if watch.is_retired and not endpoint.in_flight:
                del self._watches[endpoint]
            return
        silence = watch.silence
        silence.advance(elapsed_s, has_output=has_output)
        pause_s = _CHECK_EVERY_S if watch.is_constant else _CHECK_WAITING_AFTER_S
        if watch.check is None and silence.quiet_s >= pause_s:
            silence.is_asked = True
            watch.check = checks.create_task(self._check(watch))
        if watch.is_constant:
            self._tell(watch, is_down=silence.is_down)
        if silence.is_frozen and not (watch.needs_failed_checks and endpoint.healthy):
            self._connector.report_frozen(endpoint, None if watch.is_retired else watch.cluster)

    async def _check(self, watch: _Watch) -> None:
        is_silent = await probe_silence(
            watch.cluster, watch.endpoint, watch.path, FROZEN_AFTER_S, self._resolver
        )
        watch.check = None
        if not is_silent:
            watch.silence.note_answer()

    def _tell(self, watch: _Watch, *, is_down: bool) -> None:
        # A passed TCP check restores the cluster too, so being down is reported again and again.
        if is_down:
            self._down.add(watch.endpoint)
            self._report(watch.cluster, is_down)
        elif watch.endpoint in self._down:
            self._down.remove(watch.endpoint)
            self._report(watch.cluster, is_down)

    def _has_new_reads(self, watch: _Watch) -> bool:
        """Return whether any worker has read from the server since the last tick."""
        reads = float(self._connector.reads_from(watch.endpoint).value)
        table = self._shared_reads
        row = -1 if table is None else table.row(str(watch.endpoint), 0.0)
        if table is not None and row >= 0:
            table.set(row, reads)
            reads = table.total(row)
        is_new = reads != watch.reads
        watch.reads = reads
        return is_new


def read_counts(shared: SharedMemory) -> SharedTable:
    """Return the shared table of the workers' socket reads, by server address."""
    return shared.table("reads", _MAX_SHARED_SERVERS)


def _watches_for(clusters: Iterable[ManagedCluster]) -> Iterable[_Watch]:
    for live in clusters:
        freeze_check = live.model.freeze_check
        health_check = live.model.health_check
        path = live.health_path
        has_http_check = False
        if freeze_check is not None:
            path = freeze_check.path
        elif health_check is not None and health_check.type == "http":
            path = health_check.path
            has_http_check = True
        for endpoint in live.cluster.endpoints if path else ():
            yield _Watch(live.cluster, endpoint, path, freeze_check is not None, has_http_check)
