"""Pass health check results to the server health registry, and log and count its state changes."""

import logging
from collections.abc import Callable

from edge.routing.health.health_registry import HealthRegistry
from edge.routing.health.server_health import ServerHealth, State
from edge.telemetry.metrics import EdgeMetrics
from edge.wire.connector import Connector
from edge.wire.load_balancing import panics
from edge.wire.pool import Cluster, Endpoint

log = logging.getLogger("edge.server")

_UNABLE = (State.FAILING, State.DOWN)


class HealthReport:
    """Logs and counts changes in server health, and passes health check results to the registry.

    stands_for_breaker: returns True if a server's failure or recovery also counts in the circuit breaker's
        metric, as it does for the short form, and for a site without that filter.
    """

    def __init__(
        self,
        registry: HealthRegistry,
        metrics: EdgeMetrics,
        connector: Connector,
        now: Callable[[], float],
        stands_for_breaker: Callable[[], bool],
    ) -> None:
        self._stands_for_breaker = stands_for_breaker
        self._registry = registry
        self._metrics = metrics
        self._connector = connector
        self._now = now

    def on_state_change(self, server: ServerHealth, before: State) -> None:
        facts = {
            "cluster": server.cluster,
            "state": server.state.value,
            "previous_state": before.value,
            "reason": server.cause,
        }
        if server.model:
            facts["model"] = server.model
        is_routine = {server.state, before} == {State.SERVING, State.BUSY}
        log.log(logging.INFO if is_routine else logging.WARNING, "server state", extra=facts)
        self._metrics.server_changes.add(server.cluster, server.state.value)
        is_unable = server.state in _UNABLE
        if self._stands_for_breaker() and is_unable != (before in _UNABLE):
            self._metrics.circuit_changes.add(server.cluster, "open" if is_unable else "closed")

    def on_endpoint_change(self, cluster: Cluster, endpoint: Endpoint) -> None:
        healthy = sum(each.healthy for each in cluster.endpoints)
        _log_endpoint(cluster, endpoint, healthy)
        if not endpoint.healthy:
            self._connector.check_connections(endpoint)
        if healthy:
            self._registry.restore(cluster.name, "passed a health check")
        elif not cluster.panicking:
            self._registry.mark_down(cluster.name, "failed its health checks", self._now())

    def on_silence(self, cluster: Cluster, is_down: bool) -> None:
        """Avoid a cluster whose `freeze_check` gets no answer, or restore it once it answers again."""
        if is_down:
            self._registry.mark_down(cluster.name, "answers neither checks nor requests", self._now())
        elif cluster.endpoints[0].healthy:
            self._registry.restore(cluster.name, "answered")

    def states(self) -> dict[tuple[str, ...], float]:
        """Return how many servers are in each state other than serving, by (cluster, state).

        These are the samples of a gauge. A server here is one model of a cluster, or the whole cluster.
        """
        counts: dict[tuple[str, ...], float] = {}
        for server in self._registry.troubled.values():
            if server.state is not State.SERVING:
                labels = (server.cluster, server.state.value)
                counts[labels] = counts.get(labels, 0.0) + 1.0
        return counts


def _log_endpoint(cluster: Cluster, endpoint: Endpoint, healthy: int) -> None:
    state = "healthy" if endpoint.healthy else "unhealthy"
    facts = {"cluster": cluster.name, "upstream": str(endpoint), "state": state}
    if endpoint.last_error:
        facts["reason"] = endpoint.last_error
    log.warning("endpoint health", extra=facts)
    before = healthy - 1 if endpoint.healthy else healthy + 1
    if panics(before, len(cluster.endpoints), cluster.panic_percent) != cluster.panicking:
        state = "on" if cluster.panicking else "off"
        log.warning("panic mode", extra={"cluster": cluster.name, "state": state})
