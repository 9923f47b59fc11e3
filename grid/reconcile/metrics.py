"""The operator's Prometheus metrics. Labels have fixed values and never contain resource names."""

from collections import Counter
from collections.abc import Callable

from grid.crd.gateway_conditions import LIMITS_APPLIED, gateway_conditions
from grid.reconcile.decide.messages import SCRAPE_ERRORS
from grid.reconcile.decide.pipeline import Decision
from grid.reconcile.observed_state import ObservedState
from grid.scoring.admission import AdmissionReason
from grid.seal.expiry import CA, SITE, Expiry
from grid.telemetry.metrics import Label, Metrics

_VERBS = {"WriteStatus", "WriteOverlay", "WriteTopology", "RemoveOverlay", "WriteSite", "RemoveSite", "Emit"}
_PHASES = {"Pending", "Discovered", "Connecting", "Active", "Unreachable", "Left"}
_STEPS = {"Rendered", "Distributed", "Accepted", "Serving"}


class OperatorMetrics:
    """Counters for reconciles, writes and scrapes, and gauges for the latest decision."""

    def __init__(self, is_leader: Callable[[], bool]) -> None:
        self.metrics = registry = Metrics()
        outcome = Label("outcome", {"done", "failed"})
        self.duration = registry.histogram(
            "grid_reconcile_seconds", "Time to compute one reconcile's actions."
        )
        self.actions = registry.counter(
            "grid_actions_total",
            "Kubernetes writes by action and outcome.",
            Label("verb", set(_VERBS)),
            outcome,
        )
        scraped = Label("outcome", {"ok", *SCRAPE_ERRORS})
        self.scrapes = registry.counter("grid_scrapes_total", "Provider metrics scrapes by outcome.", scraped)
        registry.gauge(
            "grid_leader", "1 if this replica is the leader.", read=lambda: {(): float(is_leader())}
        )
        self._sites = registry.gauge("grid_sites", "Sites by phase.", Label("phase", set(_PHASES)))
        self._overlays = registry.gauge(
            "grid_overlays", "Overlays by rollout phase.", Label("phase", set(_STEPS))
        )
        self._admissions = registry.gauge(
            "grid_providers", "Providers by admission reason.", Label("reason", set(AdmissionReason))
        )
        self.restored = registry.counter(
            "grid_overlays_restored_total", "Overlays rewritten after an external change."
        )
        self._candidates = registry.gauge("grid_candidates", "Candidates in all overlays.")
        self._limits_not_applied = registry.gauge(
            "grid_limits_not_applied", "GridNetworks with a budget or cap that a gateway cannot apply."
        )
        self._expiries: tuple[Expiry, ...] = ()
        certificate = Label("certificate", {SITE, CA})
        registry.gauge(
            "grid_certificate_expiry_timestamp_seconds",
            "When the site's certificate and its CA expire.",
            certificate,
            read=lambda: {(each.certificate,): each.at for each in self._expiries},
        )
        registry.gauge(
            "grid_certificate_renewal_timestamp_seconds",
            "When the site's certificate and its CA should have been replaced.",
            certificate,
            read=lambda: {(each.certificate,): each.warn_at for each in self._expiries},
        )

    def record(self, observed: ObservedState, decision: Decision, seconds: float) -> None:
        """Update the metrics after a reconcile."""
        self.duration.observe(seconds)
        self._expiries = observed.expiries
        phases: Counter[str] = Counter(
            site.status.phase if site.status else "Pending" for site in observed.sites
        )
        outcomes = [outcome for served in decision.outcomes.values() for outcome in served]
        steps = Counter(outcome.phase for outcome in outcomes)
        reasons = Counter(provider.admitted.reason for provider in decision.memory.providers.values())
        self.restored.add(by=sum(o.write is not None and o.write.restored for o in outcomes))
        for phase in _PHASES:
            self._sites.set(phases[phase], phase)
        for step in _STEPS:
            self._overlays.set(steps[step], step)
        for reason in AdmissionReason:
            self._admissions.set(reasons[reason], reason)
        self._candidates.set(sum(len(outcome.rendered.overlay.candidates) for outcome in outcomes))
        not_applied = 0
        for network in observed.networks:
            updates = gateway_conditions(network, observed.recent_statuses)
            not_applied += any(each.type == LIMITS_APPLIED and each.holds is False for each in updates)
        self._limits_not_applied.set(not_applied)
