"""Decide whether and where a suspect server can be probed, and start its prober."""

from collections.abc import Callable

from edge.chain import Exchange
from edge.filters.grid_route.probe_request import ProbeTarget, api_of
from edge.filters.grid_route.prober import Prober
from edge.filters.metering.meter import TokenMeter
from edge.routing.balancing.load import Load
from edge.routing.health.avoidance import is_own
from edge.routing.health.health_registry import HealthRegistry
from edge.routing.health.recent_outcomes import RecentOutcomes
from edge.routing.health.server_health import AttemptReport
from edge.routing.overlay_store import OverlayView
from edge.wire.own_request import Outbound
from grid.contract.names import INFERENCE_MODEL


class ProbeMemory:
    """The state of the outlier detector that survives reloads.

    probers: the Prober of each probed candidate, by stable ID.
    streams: the stable ID of the candidate that serves each open stream, unless `least_request` tracks load.
    abandoned: the requests that stay open at their servers although their clients have left.
    outcomes: the results of the latest requests, for `/status`.
    """

    def __init__(self) -> None:
        self.outcomes = RecentOutcomes()
        self.probers: dict[str, Prober] = {}
        self.streams: dict[Exchange, str] = {}
        self.abandoned: set[Exchange] = set()

    def write_off(self, stable_id: str) -> None:
        """Write off the abandoned requests at a candidate that has left a probe unanswered."""
        for exchange in tuple(self.abandoned):
            if exchange.candidate == stable_id:
                exchange.write_off()


class Probing:
    """Starts the probes of one grid_route.

    load: the servers' counts of requests in flight; None unless the filter routes by least-request.
    """

    def __init__(
        self,
        registry: HealthRegistry,
        view: OverlayView,
        memory: ProbeMemory,
        outbound: Outbound,
        now: Callable[[], float],
    ) -> None:
        self.load: Load | None = None
        self._registry = registry
        self._view = view
        self._memory = memory
        self._outbound = outbound
        self._now = now

    def path_for(self, exchange: Exchange) -> bytes:
        """Return the path at which to probe the attempt's server; empty if it cannot be probed."""
        key = exchange.candidate
        if key is None or self._outbound.connector is None or not self.may_probe(exchange):
            return b""
        server = self._registry.server(key, exchange.cluster or "", exchange.model or "")
        path = exchange.probe_path
        if path not in server.good_paths or not api_of(path):
            path = next(iter(server.refusals), server.good_path or path)
        return path if api_of(path) else b""

    def may_probe(self, exchange: Exchange) -> bool:
        """Return whether the attempt's server may be probed.

        The server must be self-hosted, and the cost of a paid probe must be bounded. The model must have
        another candidate, or have been requested through a logical model. MCP servers are never probed.
        """
        snapshot = self._view.snapshot
        if snapshot is None or exchange.mcp is not None:
            return False
        if is_priced(exchange) and isinstance(exchange.usage, TokenMeter) and exchange.usage.drops_limit:
            return False  # nothing would bound the probe's cost
        route = snapshot.routes.get((INFERENCE_MODEL, exchange.model or ""))
        if route is None:
            return False
        if len(route.candidates) == 1 and exchange.logical_model is None:
            return False
        return any(each.stable_id == exchange.candidate and is_own(each, route) for each in route.candidates)

    def was_denied(self, exchange: Exchange) -> bool:
        """Return whether a spending cap had no room for the last probe of the attempt's server."""
        prober = self._memory.probers.get(exchange.candidate or "")
        return prober is not None and prober.was_denied

    def start(self, key: str, target: ProbeTarget, evidence: AttemptReport) -> None:
        memory = self._memory
        prober = memory.probers.get(key)
        if prober is None:
            memory.probers = {other: each for other, each in memory.probers.items() if not each.is_idle}
            streams = memory.streams.values()
            prober = Prober(target, self._registry, streams, self._outbound, self._now, memory.write_off)
            memory.probers[key] = prober
        prober.target = target
        prober.evidence = evidence
        prober.load = self.load
        prober.wake()


def is_priced(exchange: Exchange) -> bool:
    """Return whether the attempt went to a self-hosted server that has a price configured."""
    return (
        not exchange.is_external and exchange.usage is not None and exchange.usage.is_paid(is_external=False)
    )
