"""Decide which sessions one provider accepts (its admission), and build its offers.

An offer is one of the provider's models or tools, as an input to ranking. Local and remote providers use the
same state machine. An unchanged provider keeps the same Offer objects, so ranking detects changes cheaply.
"""

import math
from collections.abc import Mapping
from dataclasses import replace

from grid.contract.digest import stable_id
from grid.contract.names import INFERENCE_MODEL, MCP_TOOL
from grid.contract.overlay import Admission
from grid.mesh.model import Drain, Membership, ProviderCapacity, SiteMember
from grid.reconcile.decide.sharing import with_api_clusters, with_shared_constraints
from grid.scoring.admission import (
    AdmissionLimit,
    AdmissionReason,
    AdmissionState,
    HysteresisPolicy,
    LoadSample,
    admit,
    is_stable,
)
from grid.scoring.distance import SiteLocation
from grid.scoring.health import ProviderPhase
from grid.scoring.load_weight import UNLOADED, LoadWeight
from grid.scoring.offer import Freshness, Offer
from grid.scoring.signals import Signals, Weights, base_score
from praxis_frozen import Frozen

type ProviderKey = tuple[str, str, str]

_EPSILON_S = 1e-6
_DRAINED = AdmissionLimit(Admission.NONE, AdmissionReason.DRAINED)
_DRAINING = AdmissionLimit(Admission.EXISTING_ONLY, AdmissionReason.DRAINING)
_UNHEALTHY = AdmissionLimit(Admission.NONE, AdmissionReason.UNHEALTHY)
_EXPIRED = AdmissionLimit(Admission.NONE, AdmissionReason.EXPIRED)
_STALE = AdmissionLimit(Admission.EXISTING_ONLY, AdmissionReason.STALE)
_DEGRADED = AdmissionLimit(Admission.EXISTING_ONLY, AdmissionReason.DEGRADED)
_PENDING = AdmissionLimit(Admission.EXISTING_ONLY, AdmissionReason.PENDING)


# Module-level aliases avoid slow enum attribute lookups in the hot path.
_FRESH, _IS_STALE, _IS_EXPIRED = Freshness.FRESH, Freshness.STALE, Freshness.EXPIRED
_UNAVAILABLE, _IS_DEGRADED, _IS_PENDING = (
    ProviderPhase.UNAVAILABLE,
    ProviderPhase.DEGRADED,
    ProviderPhase.PENDING,
)
_AVAILABLE, _OVERLOADED = ProviderPhase.AVAILABLE, AdmissionReason.OVERLOADED
_ALL, _EXISTING_ONLY = Drain.ALL, Drain.EXISTING_ONLY
_LIVE = frozenset({Membership.ALIVE, Membership.SUSPECT})


class AdmissionRules(Frozen):
    """A network's admission settings. `strategy` selects load signals; `ttl_s` expires stale providers."""

    admission: HysteresisPolicy
    strategy: str
    weights: Weights
    ttl_s: float
    resorts_to_healthy: bool = False


class SiteContext(Frozen):
    """The state of a provider's site, as an input to admission.

    remote: True if the provider was learned through gossip.
    member: the site's mesh membership, if any.
    grace: True during the operator's start-up grace period, in which ill health and stale reports do not
        close the provider. A drain still does.
    """

    place: SiteLocation
    verified: bool
    remote: bool = False
    member: SiteMember | None = None
    grace: bool = False


class ProviderAdmission(Frozen):
    """The inputs and results of a provider's last admission step.

    stable_until: the results remain valid until this time if the inputs do not change.
    """

    capacity: ProviderCapacity
    site_context: SiteContext
    rules: AdmissionRules
    freshness: Freshness
    admitted: AdmissionState
    offers: tuple[Offer, ...]
    stable_until: float
    ramp_started_at: float | None = None
    load: LoadWeight = UNLOADED


def key_of(capacity: ProviderCapacity) -> ProviderKey:
    return (capacity.network, capacity.site, capacity.provider)


def admit_provider(
    capacity: ProviderCapacity,
    site_context: SiteContext,
    admitted: AdmissionState,
    previous: ProviderAdmission | None,
    rules: AdmissionRules,
    now: float,
) -> ProviderAdmission:
    """Compute a provider's admission and offers, returning *previous* itself if nothing changed."""
    if (
        previous is not None
        and now < previous.stable_until
        and _is_same(capacity, site_context, previous, rules)
    ):
        return previous
    freshness = _FRESH if site_context.grace else report_freshness(capacity, site_context, rules.ttl_s, now)
    is_last_resort = rules.resorts_to_healthy and _is_healthy(capacity, site_context, now)
    if is_last_resort and freshness is _IS_EXPIRED:
        # The provider passes its health check and only its metrics are old. It must not expire, so that it
        # can still serve as a last resort.
        freshness = _IS_STALE
    sample = _sample(capacity, rules.strategy, now)
    admitted = admit(admitted, sample, limit(capacity, site_context, freshness), rules.admission, now)
    offers = None
    if (
        previous is not None
        and previous.rules == rules
        and previous.capacity == capacity
        and previous.site_context == site_context
        and previous.freshness is freshness
        and previous.admitted.state is admitted.state
        and previous.admitted.reason is admitted.reason
    ):
        if previous.admitted == admitted:
            return previous
        offers = previous.offers
    if offers is None:
        offers = tuple(_offers(capacity, site_context, freshness, admitted, rules.weights))
        if is_last_resort:
            offers = tuple(replace(offer, is_last_resort=True) for offer in offers)
    stable_until = _stable_until(capacity, site_context, admitted, rules)
    return ProviderAdmission(capacity, site_context, rules, freshness, admitted, offers, stable_until)


def _is_healthy(capacity: ProviderCapacity, site_context: SiteContext, now: float) -> bool:
    """Return whether a provider passes its health check, is not drained, and is at a site that is up."""
    if site_context.remote and _downtime_s(site_context.member, capacity, now) > 0:
        return False
    return capacity.phase is _AVAILABLE and capacity.drain is Drain.NONE


def _is_same(
    capacity: ProviderCapacity, site_context: SiteContext, previous: ProviderAdmission, rules: AdmissionRules
) -> bool:
    """Return whether the admission inputs are the very same objects as in *previous*.

    This is a fast path for unchanged providers.
    """
    return previous.capacity is capacity and previous.site_context is site_context and previous.rules is rules


def _stable_until(
    capacity: ProviderCapacity, site_context: SiteContext, admitted: AdmissionState, rules: AdmissionRules
) -> float:
    """Return the time until which a provider's admission stays valid if its inputs do not change.

    That is when an open provider's sample goes stale, or -inf if it needs evaluating every time.
    """
    if not capacity.measured or site_context.grace or not is_stable(admitted, rules.admission):
        return -math.inf
    return capacity.at + capacity.fresh_for_s - capacity.age_s


def report_freshness(
    capacity: ProviderCapacity, site_context: SiteContext, ttl_s: float, now: float
) -> Freshness:
    """Return whether a provider's last load report is fresh, stale or expired.

    It is stale if it is too old or if its remote site is down, and expired once it has been stale for more
    than *ttl_s* seconds.
    """
    stale_s = capacity.age_s + (now - capacity.at) - capacity.fresh_for_s
    if site_context.remote:
        stale_s = max(stale_s, _downtime_s(site_context.member, capacity, now))
    if stale_s <= 0:
        return _FRESH
    return _IS_EXPIRED if stale_s > ttl_s else _IS_STALE


def _downtime_s(member: SiteMember | None, capacity: ProviderCapacity, now: float) -> float:
    """Return the site's downtime in seconds: positive if it is down, negative otherwise."""
    if member is not None and member.state in _LIVE:
        return -1.0
    return max(now - (capacity.at if member is None else member.since), _EPSILON_S)


def limit(
    capacity: ProviderCapacity, site_context: SiteContext, freshness: Freshness
) -> AdmissionLimit | None:
    """Return the strictest limit that drain, health or staleness puts on admission, or None.

    During the operator's start-up grace period, only `trafficPolicy.drain` sets a limit.
    """
    if capacity.drain is _ALL:
        return _DRAINED
    if not site_context.grace:
        if capacity.phase is _UNAVAILABLE:
            return _UNHEALTHY
        if freshness is _IS_EXPIRED:
            return _EXPIRED
    if capacity.drain is _EXISTING_ONLY:
        return _DRAINING
    if site_context.grace:
        return None
    if freshness is _IS_STALE:
        return _STALE
    if capacity.phase is _IS_DEGRADED:
        return _DEGRADED
    return _PENDING if capacity.phase is _IS_PENDING else None


def _sample(capacity: ProviderCapacity, strategy: str, now: float) -> LoadSample | None:
    """Return a provider's latest load sample, or None if its metrics have not been scraped yet.

    A provider that has no metrics configured gets a new idle sample every second.
    """
    if not capacity.measured:
        return LoadSample(int(now), 0.0)
    if capacity.reading is None:
        return None
    return LoadSample(capacity.reading, pressure(capacity.signals, strategy))


def pressure(signals: Signals, strategy: str) -> float | None:
    """Return the load that decides whether a provider is overloaded: its queue or its KV cache usage.

    *strategy* selects one of the two signals, or else the higher one counts. The result is None if the
    selected signals are missing, and always 0 for the strategy `noMetrics`.
    """
    if strategy == "noMetrics":
        return 0.0
    queue, kv_cache = signals.queue, signals.kv_cache
    if strategy == "queueDepth":
        return queue
    if strategy == "kvCachePressure" or queue is None:
        return kv_cache
    return queue if kv_cache is None else max(queue, kv_cache)


def _offers(
    capacity: ProviderCapacity,
    site_context: SiteContext,
    freshness: Freshness,
    admitted: AdmissionState,
    weights: Weights,
) -> list[Offer]:
    base = base_score(capacity.signals, weights)
    place, external = site_context.place, capacity.external
    residence = place.narrowed(capacity.region, capacity.sovereignty_zone) if external else None
    reason = admitted.reason
    if reason is AdmissionReason.AWAITING_SAMPLE:
        # Workload gateways open a provider that only lacks a sample, so a drain must not look like that.
        limited = limit(capacity, site_context, freshness)
        reason = reason if limited is None else limited.reason
    # The start-up grace period lifts the admission limits for ill health, so an unhealthy provider can have
    # the reason "overloaded" too. It must not be offered for overflow.
    overflow = reason is _OVERLOADED and capacity.phase is _AVAILABLE
    return [
        Offer(
            kind=kind,
            name=name,
            place=place,
            cluster=capacity.cluster,
            stable_id=stable_id(kind, name, capacity.site, capacity.cluster),
            provider=capacity.provider,
            category=capacity.category,
            access=capacity.access,
            trusted=site_context.verified,
            phase=ProviderPhase.AVAILABLE if site_context.grace else capacity.phase,
            freshness=freshness,
            admission=admitted.state,
            reason=reason,
            signals=capacity.signals,
            base=base,
            credential=capacity.credential,
            weight=capacity.weight,
            external=external,
            residence=residence,
            max_concurrency=capacity.max_concurrency,
            learned_concurrency=capacity.learned_concurrency,
            overflow=overflow,
            former_cluster=capacity.former_cluster,
        )
        for kind, names in ((INFERENCE_MODEL, capacity.models), (MCP_TOOL, capacity.tools))
        for name in names
    ]


def by_capability(
    previous: Mapping[ProviderKey, ProviderAdmission],
) -> dict[tuple[str, str], tuple[Offer, ...]]:
    """Group all providers' offers by the (kind, name) of their model or tool, for ranking.

    Offers that share one routing candidate get the strictest constraints among them. The rankings of all
    gateways share the resulting tuples.
    """
    found: dict[tuple[str, str], list[Offer]] = {}
    for provider in previous.values():
        for offer in provider.offers:
            found.setdefault((offer.kind, offer.name), []).append(offer)
    return {
        capability: with_api_clusters(with_shared_constraints(same)) for capability, same in found.items()
    }
