"""Gauges of the overlay, the sessions and readiness, read at each scrape."""

import math
from collections.abc import Mapping

from edge.admin.readiness import Readiness
from edge.admin.status import status
from edge.routing.freshness import OverlayAge, check_freshness
from edge.routing.snapshot import Snapshot
from edge.telemetry.metrics import EdgeMetrics
from grid.contract.status import NotReady
from grid.telemetry.metrics import Label

type Values = Mapping[tuple[str, ...], float]


def register_gauges(metrics: EdgeMetrics, readiness: Readiness) -> None:
    """Register the readiness, overlay and affinity gauges. Call once per process."""
    gauge, gauges = metrics.metrics.gauge, _StatusGauges(readiness)
    reason, state = Label("reason", set(map(str, NotReady))), Label("state", set(map(str, OverlayAge)))
    reach = Label("reach", {"configured", "unconfigured"})
    gauge("praxis_ready", "1 if the gateway is ready.", read=gauges.ready)
    gauge("praxis_not_ready", "1 for each reason that fails readiness.", reason, read=gauges.not_ready)
    gauge("praxis_overlay_age_seconds", "Time since the overlay was accepted or refreshed.", read=gauges.age)
    gauge("praxis_overlay_age_state", "1 for the overlay's current age state.", state, read=gauges.state)
    gauge(
        "praxis_overlay_info",
        "Revision and digest of the active overlay.",
        gauges.revision,
        gauges.digest,
        read=gauges.info,
    )
    gauge("praxis_overlay_candidates", "Candidates in the active overlay.", reach, read=gauges.candidates)
    gauge("praxis_affinity_bindings", "Session bindings in memory.", read=gauges.bindings)
    gauge(
        "praxis_limits_differing",
        "Shared limits on which files differ, and documents of limits that no running gateway states.",
        Label("reason", {"files", "abandoned"}),
        read=gauges.differing_limits,
    )
    gauge(
        "praxis_certificate_expiry_timestamp_seconds",
        "When the first listener or client certificate expires.",
        read=gauges.expiry,
    )


class _StatusGauges:
    """The callbacks that read the readiness, overlay, session and certificate gauges at each scrape.

    The overlay's revision and digest labels allow only the current values, so old series disappear.
    """

    def __init__(self, readiness: Readiness) -> None:
        self._readiness = readiness
        self.revision, self.digest = Label("revision"), Label("digest")

    def ready(self) -> Values:
        return {(): float(not self._readiness.reasons())}

    def not_ready(self) -> Values:
        reasons = self._readiness.reasons()
        return {(str(reason),): float(reason in reasons) for reason in NotReady}

    def age(self) -> Values:
        age_s = status(self._readiness).age_s
        return {} if age_s is None else {(): age_s}

    def state(self) -> Values:
        readiness = self._readiness
        found = [r for r in readiness.routes() if r.routing.age is not None]
        if not found or found[0].routing.age is None:
            return {}
        now = check_freshness(found[0].view.snapshot, found[0].routing.age, readiness.wall()).state
        return {(str(each),): float(each is now) for each in OverlayAge}

    def info(self) -> Values:
        snapshot = self._snapshot()
        if snapshot is None:
            return {}
        label, digest = snapshot.overlay.label, snapshot.overlay.digest
        self.revision.values, self.digest.values = {label}, {digest}
        return {(label, digest): 1.0}

    def candidates(self) -> Values:
        snapshot = self._snapshot()
        if snapshot is None:
            return {}
        unconfigured = snapshot.unconfigured
        total = len(snapshot.overlay.candidates)
        return {("configured",): float(total - unconfigured), ("unconfigured",): float(unconfigured)}

    def bindings(self) -> Values:
        return {(): float(sum(len(route.routing.bindings) for route in self._readiness.routes()))}

    def differing_limits(self) -> Values:
        config = self._readiness.server.config
        if config is None or config.store is None:
            return {}
        return {("files",): len(config.limits.differences), ("abandoned",): len(config.limits.abandoned)}

    def expiry(self) -> Values:
        first = min(map(min, self._readiness.certificates.not_after), default=math.inf)
        return {} if math.isinf(first) else {(): first}

    def _snapshot(self) -> Snapshot | None:
        return next((route.view.snapshot for route in self._readiness.routes()), None)
