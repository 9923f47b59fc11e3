"""The supervisor's admin endpoints. Each request first asks the workers for their current state."""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import reduce
from typing import Any

from prometheus_client import generate_latest
from prometheus_client.metrics_core import Metric

from edge.admin.endpoints import config_details, usage_page
from edge.admin.status import as_asked
from edge.config.redact import redact
from edge.server.config_reload import ConfigReloader
from edge.workers.merge import merge_details, merge_families, merge_status, to_metric
from edge.workers.messages import Family, GetMetrics, GetState, State, TakeUsage
from edge.workers.pool import WorkerPool
from grid.contract.status import NotReady, write_status
from grid.telemetry import admin
from grid.telemetry.admin import AdminResponse, AdminRoute
from grid.telemetry.metrics import CONTENT_TYPE

_STATE_WAIT_S = 0.5  # one stuck worker must not time out a readiness probe
_METRICS_WAIT_S = 2.0


@dataclass(slots=True)
class SupervisorEndpoints:
    """The admin endpoints of a gateway with several workers, which combine all workers' state.

    `families` returns the metrics of every process.
    """

    pool: WorkerPool
    reloader: ConfigReloader
    families: Callable[[], list[Family]]
    set_draining: Callable[[bool], None]
    _states: list[State] = field(default_factory=list)
    _started_at: float = field(default_factory=time.time)

    def pages(self) -> Iterator[AdminRoute]:
        yield admin.livez()
        yield self.readyz()
        yield AdminRoute("/metrics", lambda _: self._scrape(), refresh=self._refresh_metrics)
        yield self.status()
        yield AdminRoute("/details", lambda _: admin.as_json(self._details()), refresh=self._refresh_states)
        yield AdminRoute("/usage", lambda _: self._usage(), refresh=self._refresh_usage)
        yield AdminRoute("/config", lambda _: admin.as_json(redact(self.reloader.config.effective())))
        yield AdminRoute("/drain", lambda _: self._drain(enabled=True), "POST")
        yield AdminRoute("/drain", lambda _: self._drain(enabled=False), "DELETE")

    def readyz(self) -> AdminRoute:
        return AdminRoute("/readyz", admin.readyz(self._reasons).answer, refresh=self._refresh_states)

    def status(self) -> AdminRoute:
        return AdminRoute("/status", self._status, refresh=self._refresh_states, takes_query=True)

    def collect(self) -> Iterator[Metric]:
        return map(to_metric, merge_families(self.families()))

    def _scrape(self) -> AdminResponse:
        return AdminResponse(200, generate_latest(self), CONTENT_TYPE)

    def _reasons(self) -> list[str]:
        if not self._states:
            return [str(NotReady.NO_LISTENER)]
        return list(map(str, merge_status([state.status for state in self._states]).not_ready))

    def _status(self, query: bytes) -> AdminResponse:
        if not self._states:
            return admin.text("no worker responds", 503)
        status = merge_status([state.status for state in self._states], with_outcomes=True)
        return AdminResponse(200, write_status(as_asked(status, query)) + b"\n", "application/json")

    def _details(self) -> dict[str, Any]:
        details: dict[str, Any] = reduce(merge_details, (state.details for state in self._states), {})
        return details | {
            "config": config_details(self.reloader.config, self.reloader),
            "workers": [worker.pid for worker in self.pool.workers],
        }

    def _usage(self) -> AdminResponse:
        return usage_page(self.pool.usage, self._started_at)

    def _drain(self, *, enabled: bool) -> AdminResponse:
        self.set_draining(enabled)
        return admin.text("draining" if enabled else "serving", 202)

    async def _refresh_states(self) -> None:
        results = await self.pool.poll(GetState(), _STATE_WAIT_S)
        self._states = [result for result in results if isinstance(result, State)]

    async def _refresh_usage(self) -> None:
        await self.pool.poll(TakeUsage(), _METRICS_WAIT_S)

    async def _refresh_metrics(self) -> None:
        await self.pool.poll(GetMetrics(), _METRICS_WAIT_S)
