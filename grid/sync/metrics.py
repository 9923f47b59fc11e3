"""Metrics, readiness and /status for overlay-sync."""

from collections.abc import Callable, Iterator

from grid.contract.instants import write_instant
from grid.contract.reasons import RejectReason
from grid.sync.state import SyncOutcome, SyncState
from grid.telemetry.metrics import Label, Metrics

type Read = Callable[[], SyncState]


class SyncMetrics:
    """The syncer's counters, and gauges read from its state at scrape time."""

    def __init__(self, state: Read, now: Callable[[], float]) -> None:
        self.metrics = registry = Metrics()
        prefix = "grid_overlay_sync"
        self.events = registry.counter(
            f"{prefix}_events_total", "Sync events by outcome.", Label("outcome", set(SyncOutcome))
        )
        self.rejections = registry.counter(
            f"{prefix}_rejections_total", "Rejected overlays by reason.", Label("reason", set(RejectReason))
        )
        self.writes = registry.counter(
            f"{prefix}_writes_total",
            "Writes of the output file by outcome.",
            Label("outcome", {"success", "failure"}),
        )
        self.reconnects = registry.counter(
            f"{prefix}_reconnects_total",
            "Watch reconnects by cause.",
            Label("outcome", {"ended", "gone", "fault"}),
        )
        registry.gauge(
            f"{prefix}_revision",
            "Revision of the overlay in the output file.",
            read=lambda: _revision(state()),
        )
        registry.gauge(
            f"{prefix}_age_seconds",
            "Seconds since the ConfigMap last confirmed the overlay.",
            read=lambda: _age(state(), now()),
        )


def _revision(state: SyncState) -> dict[tuple[str, ...], float]:
    overlay = state.overlay
    return {} if overlay is None or overlay.revision is None else {(): float(overlay.revision)}


def _age(state: SyncState, now: float) -> dict[tuple[str, ...], float]:
    return {(): now - state.refreshed_at} if state.refreshed_at else {}


def not_ready(state: SyncState, write_error: str) -> Iterator[str]:
    """Yield the reasons for failing /readyz. An API outage is not one, since the file stays valid."""
    if state.good is None:
        yield "no valid overlay has been written"
    if write_error:
        yield f"the last write failed: {write_error}"


def status(state: SyncState, now: float) -> dict[str, object]:
    """Build the /status response."""
    overlay = state.overlay
    return {
        "revision": overlay.label if overlay else None,
        "digest": overlay.digest if overlay else None,
        "candidates": len(overlay.candidates) if overlay else None,
        "accepted_at": write_instant(state.accepted_at) if overlay else None,
        "update_age_s": round(now - state.refreshed_at, 3) if state.refreshed_at else None,
        "problem": state.problem or None,
    }
