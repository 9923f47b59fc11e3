"""Active and passive health checks. They set `Endpoint.healthy`, which the connection pool reads."""

import asyncio
from collections.abc import Callable
from typing import Literal

from edge.clusters.health_state import EndpointHealth, HealthThresholds, observe
from edge.wire.dns import DnsResolver
from edge.wire.health_probe import probe_http, probe_tcp
from edge.wire.pool import Cluster, Endpoint
from praxis_frozen import Frozen


class HealthCheckSettings(Frozen):
    """Health check parameters.

    type: the protocol of the active probes.
    interval_s: the seconds from the end of one probe to the start of the next.
    active, passive: thresholds for probes and for real requests.
    """

    type: Literal["http", "tcp"] = "http"
    path: str = "/"
    expected_status: int = 200
    interval_s: float = 5.0
    timeout_s: float = 2.0
    active: HealthThresholds = HealthThresholds()
    passive: HealthThresholds = HealthThresholds(None, None)


class HealthCheck:
    """Health checker for one cluster. Calls `on_change(cluster, endpoint)` when an endpoint changes state."""

    def __init__(
        self,
        cluster: Cluster,
        settings: HealthCheckSettings,
        on_change: Callable[[Cluster, Endpoint], None] | None = None,
    ) -> None:
        self._cluster = cluster
        self._settings = settings
        self._on_change = on_change
        self._resolver = DnsResolver()
        self._health = {id(endpoint): EndpointHealth(endpoint.healthy) for endpoint in cluster.endpoints}
        if settings.passive != HealthThresholds(None, None):
            cluster.watchers.append(self._outcome)

    async def run(self) -> None:
        """Probe every endpoint until cancelled."""
        async with asyncio.TaskGroup() as group:
            for endpoint in self._cluster.endpoints:
                group.create_task(self._watch(endpoint))

    async def _watch(self, endpoint: Endpoint) -> None:
        while True:
            self._observe(endpoint, await self._probe(endpoint), self._settings.active)
            await asyncio.sleep(self._settings.interval_s)

    async def _probe(self, endpoint: Endpoint) -> bool:
        settings, tls = self._settings, self._cluster.tls
        if settings.type == "tcp":
            return await probe_tcp(endpoint, settings.timeout_s, self._resolver, tls)
        return await probe_http(
            endpoint,
            settings.timeout_s,
            self._resolver,
            host=self._cluster.authority,
            path=settings.path,
            expected_status=settings.expected_status,
            tls=tls,
        )

    def _outcome(self, endpoint: Endpoint, ok: bool) -> None:
        self._observe(endpoint, ok, self._settings.passive)

    def _observe(self, endpoint: Endpoint, ok: bool, thresholds: HealthThresholds) -> None:
        health = observe(self._health[id(endpoint)], ok, thresholds)
        self._health[id(endpoint)] = health
        if health.healthy != endpoint.healthy:
            endpoint.healthy = health.healthy
            if self._on_change is not None:
                self._on_change(self._cluster, endpoint)
