"""Metrics, readiness and /status for overlay-sync."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from grid.contract.instants import write_instant
from grid.contract.reasons import RejectReason
from grid.sync.follow import Following, Outcome
from grid.telemetry.metrics import Label, Metrics

Read = Callable[[], Following]


class SyncMetrics:
    """The syncer's counters, and gauges read from its state at scrape time."""

    def __init__(self, following: Read, now: Callable[[], float]) -> None:
        self.metrics = made = Metrics()
        prefix = "grid_overlay_sync"
        self.events = made.counter(
            f"{prefix}_events_total", "Sync events by outcome.", Label("outcome", set(Outcome))
        )
        self.rejections = made.counter(
            f"{prefix}_rejections_total", "Rejected overlays by reason.", Label("reason", set(RejectReason))
        )
        self.writes = made.counter(
            f"{prefix}_writes_total",
            "Writes of the output file by outcome.",
            Label("outcome", {"success", "failure"}),
        )
        self.reconnects = made.counter(
            f"{prefix}_reconnects_total",
            "Watch reconnects by cause.",
            Label("outcome", {"ended", "gone", "fault"}),
        )
        made.gauge(
            f"{prefix}_revision",
            "Revision of the overlay in the output file.",
            read=lambda: _revision(following()),
        )
        made.gauge(
            f"{prefix}_age_seconds",
            "Seconds since the ConfigMap last confirmed the overlay.",
            read=lambda: _age(following(), now()),
        )


def _revision(following: Following) -> dict[tuple[str, ...], float]:
    overlay = following.overlay
    return {} if overlay is None or overlay.revision is None else {(): float(overlay.revision)}


def _age(following: Following, now: float) -> dict[tuple[str, ...], float]:
    return {(): now - following.refreshed_at} if following.refreshed_at else {}


def not_ready(following: Following, unwritten: str) -> Iterator[str]:
    """Yield the reasons for failing /readyz. An API outage is not one, since the file stays valid."""
    if following.good is None:
        yield "no valid overlay has been written"
    if unwritten:
        yield f"the last write failed: {unwritten}"


def status(following: Following, now: float) -> dict[str, object]:
    """Build the /status response."""
    overlay = following.overlay
    return {
        "revision": overlay.label if overlay else None,
        "digest": overlay.digest if overlay else None,
        "candidates": len(overlay.candidates) if overlay else None,
        "accepted_at": write_instant(following.accepted_at) if overlay else None,
        "update_age_s": round(now - following.refreshed_at, 3) if following.refreshed_at else None,
        "problem": following.problem or None,
    }
