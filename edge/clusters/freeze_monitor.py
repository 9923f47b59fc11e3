"""Notice servers that have stopped answering while requests wait there.

The kernel accepts connections for a frozen process, so only an HTTP request shows it. A busy server without a
free thread looks the same from outside. Silence therefore only moves new requests and writes off abandoned
ones. Waiting requests end only if the cluster's `freeze_check` has `ends_requests`.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from edge.clusters.build import ManagedCluster
from edge.config.clusters import FreezeCheck
from edge.shared_memory import SharedMemory, SharedTable
from edge.wire.connector import Connector
from edge.wire.dns import DnsResolver
from edge.wire.health_probe import probe_silence
from edge.wire.pool import Cluster, Endpoint
from edge.wire.upstream import Activity
from grid.contract.inference import FROZEN_AFTER_S

_TICK_S: Final = 0.5
_CHECK_AFTER_S: Final = 3.0 + _TICK_S  # a request may have arrived just before its first tick
_LONGEST_STEP_S: Final = 1.0
_MAX_SHARED_SERVERS: Final = 4096


@dataclass(slots=True)
class _Watch:
    """The checks of one endpoint of a cluster.

    sets_health: True if silence makes the cluster `down`; False if an HTTP `health_check` decides that.
    is_retired: True once a reload has removed the endpoint. It is watched until its last request ends.
    reads: the count of reads from the server at the last tick.
    silent_s: the seconds without an answer, counted from when a request began to wait.
    """

    cluster: Cluster
    endpoint: Endpoint
    activity: Activity
    settings: FreezeCheck
    sets_health: bool
    is_retired: bool = False
    reads: float = 0.0
    silent_s: float = 0.0
    is_down: bool = False
    check: asyncio.Task[None] | None = None

    @property
    def is_frozen(self) -> bool:
        return self.silent_s >= _CHECK_AFTER_S + FROZEN_AFTER_S


class FreezeMonitor:
    """Watches the clusters that have a `freeze_check` or an HTTP `health_check`.

    report: called with True on each tick while a cluster is down, and with False once when it answers again.
    shared: the memory in which workers add up their reads and requests; None in a single process.
    """

    def __init__(
        self, connector: Connector, report: Callable[[Cluster, bool], None], shared: SharedMemory | None
    ) -> None:
        self._connector = connector
        self._report = report
        self._tables = None if shared is None else activity_tables(shared)
        self._resolver = DnsResolver()
        self._watches: dict[tuple[str, str], _Watch] = {}

    def follow(self, clusters: Mapping[str, ManagedCluster]) -> None:
        """Watch the endpoints of a newly activated configuration. Known servers keep their silence."""
        before, self._watches = self._watches, {}
        for name, live in clusters.items():
            settings, health_check = live.model.freeze_check, live.model.health_check
            sets_health = settings is not None
            if settings is None and health_check is not None and health_check.type == "http":
                settings = FreezeCheck(path=health_check.path)
            for endpoint in live.cluster.endpoints:
                former = before.pop((name, str(endpoint)), None)
                if former is not None:
                    self._tell(former, is_down=former.is_down and sets_health)
                activity = self._connector.activity(name, endpoint)
                if settings is None:
                    activity.is_unanswered = False
                    continue
                watch = former or _Watch(live.cluster, endpoint, activity, settings, sets_health)
                watch.cluster, watch.endpoint = live.cluster, endpoint
                watch.settings, watch.sets_health, watch.is_retired = settings, sets_health, False
                self._watches[name, str(endpoint)] = watch
        for removed in before.values():
            removed.is_retired = True
            self._tell(removed, is_down=False)
        self._watches |= before

    async def run(self) -> None:
        """Check the servers until cancelled."""
        clock = asyncio.get_running_loop().time
        async with asyncio.TaskGroup() as checks:
            while True:
                began_at = clock()
                await asyncio.sleep(_TICK_S)
                # After a long step, the gateway itself was paused, and has not yet read what servers sent.
                step_s = min(clock() - began_at, _LONGEST_STEP_S)
                for watch in tuple(self._watches.values()):
                    self._tick(watch, step_s, checks)
                # All states are set first, so that no request is ended for a server that has just gone down.
                for watch in self._watches.values():
                    for request in tuple(watch.activity.requests) if watch.activity.is_unanswered else ():
                        request.on_silence(watch.is_frozen, watch.settings.ends_requests)

    def _tick(self, watch: _Watch, step_s: float, checks: asyncio.TaskGroup) -> None:
        name, address = watch.cluster.name, str(watch.endpoint)
        reads, waiting = self._with_other_workers(f"{name} {address}", self._own_counts(watch))
        was_asked = watch.silent_s >= _CHECK_AFTER_S and reads == watch.reads
        keeps_silent = was_asked or (waiting > 0 and reads == watch.reads)
        watch.silent_s = watch.silent_s + step_s if keeps_silent else 0.0
        watch.reads = reads
        watch.activity.is_unanswered = was_asked
        if watch.is_retired and not waiting:
            del self._watches[name, address]
        elif watch.check is None and watch.silent_s >= _CHECK_AFTER_S:
            watch.check = checks.create_task(self._check(watch))
        self._tell(watch, is_down=watch.is_frozen and watch.sets_health and not watch.is_retired)

    async def _check(self, watch: _Watch) -> None:
        path = watch.settings.path
        is_silent = await probe_silence(watch.cluster, watch.endpoint, path, FROZEN_AFTER_S, self._resolver)
        watch.check = None
        if not is_silent:
            watch.silent_s = 0.0

    def _tell(self, watch: _Watch, *, is_down: bool) -> None:
        # A passed TCP check restores the cluster too, so being down is reported again and again.
        if is_down or watch.is_down:
            self._report(watch.cluster, is_down)
        watch.is_down = is_down

    def _own_counts(self, watch: _Watch) -> list[float]:
        """Return two counts of this process: its reads from the watched server, and its open requests there.

        Reads that other clusters make at the same address count too. A cluster with another check path is
        left out, because it may be a different server behind the same proxy.
        """
        address, reads = str(watch.endpoint), 0
        for name, activity in self._connector.activities[address].items():
            if self._watches.get((name, address), watch).settings.path == watch.settings.path:
                reads += activity.reads
        return [reads, len(watch.activity.requests)]

    def _with_other_workers(self, key: str, counts: list[float]) -> list[float]:
        """Publish this worker's *counts*, and return the sum of each over all workers."""
        for at, table in enumerate(self._tables or ()):
            row = table.row(key, 0.0)
            if row >= 0:
                table.set(row, counts[at])
                counts[at] = table.total(row)
        return counts


def activity_tables(shared: SharedMemory) -> tuple[SharedTable, SharedTable]:
    """Return the shared tables of the workers' socket reads and open requests, by cluster and address."""
    return shared.table("reads", _MAX_SHARED_SERVERS), shared.table("open", _MAX_SHARED_SERVERS, held=True)
