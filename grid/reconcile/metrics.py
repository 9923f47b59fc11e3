"""The operator's Prometheus metrics. Labels have fixed values and never contain resource names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from grid.reconcile.decide import Decision
from grid.reconcile.sentences import UNREAD
from grid.reconcile.world import World
from grid.scoring.admission import Reason
from grid.telemetry.metrics import Label, Metrics

_VERBS = {"WriteStatus", "WriteOverlay", "RemoveOverlay", "WriteSite", "RemoveSite", "Emit"}
_PHASES = {"Pending", "Discovered", "Connecting", "Active", "Unreachable", "Left"}
_STEPS = {"Rendered", "Distributed", "Accepted", "Serving"}


class OperatorMetrics:
    """Counters for reconciles, writes and scrapes, and gauges for the latest decision."""

    def __init__(self, leads: Callable[[], bool]) -> None:
        self.metrics = made = Metrics()
        outcome = Label("outcome", {"done", "failed"})
        self.turns = made.histogram("grid_reconcile_seconds", "Time to compute one reconcile's actions.")
        self.actions = made.counter(
            "grid_actions_total",
            "Kubernetes writes by action and outcome.",
            Label("verb", set(_VERBS)),
            outcome,
        )
        scraped = Label("outcome", {"ok", *UNREAD})
        self.scrapes = made.counter("grid_scrapes_total", "Provider metrics scrapes by outcome.", scraped)
        made.gauge("grid_leader", "1 if this replica is the leader.", read=lambda: {(): float(leads())})
        self._sites = made.gauge("grid_sites", "Sites by phase.", Label("phase", set(_PHASES)))
        self._overlays = made.gauge(
            "grid_overlays", "Overlays by rollout phase.", Label("phase", set(_STEPS))
        )
        self._admissions = made.gauge(
            "grid_providers", "Providers by admission reason.", Label("reason", set(Reason))
        )
        self.restored = made.counter(
            "grid_overlays_restored_total", "Overlays rewritten after an external change."
        )
        self._candidates = made.gauge("grid_candidates", "Candidates in all overlays.")

    def turned(self, world: World, decision: Decision, seconds: float) -> None:
        """Update the metrics after a reconcile."""
        self.turns.observe(seconds)
        phases: Counter[str] = Counter(
            site.status.phase if site.status else "Pending" for site in world.sites
        )
        outcomes = [outcome for served in decision.outcomes.values() for outcome in served]
        steps = Counter(outcome.phase for outcome in outcomes)
        reasons = Counter(kept.admitted.reason for kept in decision.memory.providers.values())
        self.restored.add(by=sum(o.write is not None and o.write.restored for o in outcomes))
        for phase in _PHASES:
            self._sites.set(phases[phase], phase)
        for step in _STEPS:
            self._overlays.set(steps[step], step)
        for reason in Reason:
            self._admissions.set(reasons[reason], reason)
        self._candidates.set(sum(len(outcome.rendered.overlay.candidates) for outcome in outcomes))
