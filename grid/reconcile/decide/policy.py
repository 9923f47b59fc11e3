"""Convert a GridNetwork's spec to admission and ranking settings, and warn about ignored fields."""

from collections.abc import Iterator

from grid.contract.overlay import Admission, is_identifier
from grid.crd.durations import MIN_INTERVAL_S, is_duration, seconds
from grid.crd.network import GridNetwork
from grid.crd.network_policies import AdmissionPolicy
from grid.crdt.snapshot import MAX_TENANTS
from grid.mesh.addresses import split_url
from grid.mesh.site_trust import revocation_warnings
from grid.overlay.target import SHORTEST_MAX_AGE_S
from grid.reconcile.decide.offers import AdmissionRules
from grid.reconcile.observed_state import SITE_SECRET
from grid.scoring.admission import HysteresisPolicy, instantaneous
from grid.scoring.rank import RankingPolicy, RoutingOrder
from grid.scoring.signals import PRESETS, Weights

STALE_CANDIDATE_TTL_S = 300.0
_MISSING = {"existingOnly": Admission.EXISTING_ONLY, "excluded": Admission.NONE}


def rules(network: GridNetwork) -> AdmissionRules:
    """Return a network's admission settings, with defaults."""
    scoring = network.spec.scoring_policy
    admission = network.spec.admission_policy
    return AdmissionRules(
        admission=_admission(admission),
        strategy=scoring.strategy if scoring else "combined",
        weights=weights(network),
        ttl_s=float(network.spec.stale_candidate_ttl_seconds or STALE_CANDIDATE_TTL_S),
        resorts_to_healthy=admission is not None and admission.last_resort == "healthy",
    )


def preference(network: GridNetwork) -> RankingPolicy:
    """Return a network's ranking settings, with defaults."""
    scoring = network.spec.scoring_policy
    order = RoutingOrder(network.spec.routing_policy or RoutingOrder.GEOGRAPHY_FIRST)
    return RankingPolicy(order, weights(network), scoring.dead_band) if scoring else RankingPolicy(order)


def weights(network: GridNetwork) -> Weights:
    """Return a network's explicit scoring weights, or the preset for its strategy."""
    scoring = network.spec.scoring_policy
    if scoring is None:
        return Weights()
    if scoring.weights is None or scoring.strategy != "combined":
        return PRESETS[scoring.strategy]
    return Weights(**scoring.weights.model_dump())


def startup_grace_s(network: GridNetwork) -> float:
    return seconds(network.spec.startup_grace, 10.0)


def spec_warnings(network: GridNetwork, namespace: str) -> Iterator[str]:
    """Yield warnings about GridNetwork settings that pass the CRD's schema but do not work as written.

    They cover durations, TLS Secrets, the location, revocations, budgets and gatewayRefs. *namespace* is the
    operator's.
    """
    for name, text in (
        ("spec.swim.probeInterval", network.spec.swim.probe_interval),
        ("spec.swim.suspicionTimeout", network.spec.swim.suspicion_timeout),
    ):
        if not is_duration(text):
            yield f"{name} is not a valid duration"
    if seconds(network.spec.metrics_refresh_interval, MIN_INTERVAL_S) < MIN_INTERVAL_S:
        yield "spec.metricsRefreshInterval is below the minimum; using 100ms"
    tls = network.spec.tls
    for name, reference in (("caSecretRef", tls.ca_secret_ref), ("siteSecretRef", tls.site_secret_ref)):
        if reference and (reference.namespace, reference.name) != (namespace, SITE_SECRET):
            yield f"spec.tls.{name} is ignored: the operator uses the Secret {namespace}/{SITE_SECRET}"
    if network.spec.region or network.spec.zone:
        yield "spec.region and spec.zone are ignored: set them on the gateway's GridSite"
    if network.spec.trust:
        yield from (f"spec.{warning}" for warning in revocation_warnings(network.spec.trust))
    yield from _budget_warnings(network)
    seen: set[tuple[str, str]] = set()
    for place, ref in enumerate(network.spec.gateway_refs):
        if (ref.namespace, ref.name) in seen:
            yield f"spec.gatewayRefs[{place}] duplicates {ref.namespace}/{ref.name}"
        seen.add((ref.namespace, ref.name))
        if ref.status_endpoint and split_url(ref.status_endpoint) is None:
            yield f"spec.gatewayRefs[{place}].statusEndpoint must have the form https://host:port/path"
        if seconds(ref.max_age, SHORTEST_MAX_AGE_S) < SHORTEST_MAX_AGE_S:
            yield f"spec.gatewayRefs[{place}].maxAge is below the minimum; using 10s"


def _budget_warnings(network: GridNetwork) -> Iterator[str]:
    policy = network.spec.budget_policy
    if policy is None or not policy.tenants:
        return
    if policy.mode is None:
        yield "budgetPolicy is informational: set its mode to report or enforce to track spend"
    if not policy.tracks_spend:
        return
    if len(policy.tenants) > MAX_TENANTS:
        yield f"budgetPolicy tracks only the first {MAX_TENANTS} tenants by name"
    seen: set[str] = set()
    for place, tenant in enumerate(policy.tenants):
        if tenant.tenant_id in seen:
            yield (
                f"spec.budgetPolicy.tenants[{place}] repeats a tenantId: a tenant has only one period, "
                "so its lowest cap applies to the period that is listed last; keep one entry"
            )
        seen.add(tenant.tenant_id)
        if not is_identifier(tenant.tenant_id):
            yield f"spec.budgetPolicy.tenants[{place}].tenantId must be 1 to 256 bytes of text"
    for place, ref in enumerate(network.spec.gateway_refs):
        if not ref.status_endpoint:
            yield f"spec.gatewayRefs[{place}] needs a statusEndpoint to report its spend"


def _admission(policy: AdmissionPolicy | None) -> HysteresisPolicy:
    if policy is None:
        return HysteresisPolicy()
    pressure = policy.pressure
    hysteresis = HysteresisPolicy(
        enter=pressure.enter_threshold,
        exit=pressure.exit_threshold,
        failures=pressure.failure_threshold,
        successes=pressure.success_threshold,
        minimum_state_s=seconds(pressure.minimum_state_duration, 10.0),
        hold_down_s=seconds(pressure.recovery_hold_down, 30.0),
        missing=_MISSING[policy.missing_metrics],
    )
    return instantaneous(hysteresis) if policy.mode == "instantaneous" else hysteresis
