"""Advance one provider's admission state and build its offers.

Local and remote providers use the same state machine. An unchanged provider keeps the same Offer objects, so
ranking detects changes cheaply.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass

from grid.contract.digest import stable_id
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Admission
from grid.reconcile.world import Capacity, Drain, Member, Membership
from grid.scoring.admission import Admitted, Limit, Policy, Reason, Sample, admit, is_at_rest
from grid.scoring.distance import Place
from grid.scoring.health import Phase
from grid.scoring.offer import Freshness, Offer
from grid.scoring.signals import Signals, Weights, score_anywhere

Key = tuple[str, str, str]

_AN_INSTANT_S = 1e-6
_DRAINED = Limit(Admission.NONE, Reason.DRAINED)
_DRAINING = Limit(Admission.EXISTING_ONLY, Reason.DRAINING)
_UNHEALTHY = Limit(Admission.NONE, Reason.UNHEALTHY)
_EXPIRED = Limit(Admission.NONE, Reason.EXPIRED)
_STALE = Limit(Admission.EXISTING_ONLY, Reason.STALE)
_DEGRADED = Limit(Admission.EXISTING_ONLY, Reason.DEGRADED)
_PENDING = Limit(Admission.EXISTING_ONLY, Reason.PENDING)


# Module-level aliases avoid slow enum attribute lookups in the hot path.
_FRESH, _IS_STALE, _IS_EXPIRED = Freshness.FRESH, Freshness.STALE, Freshness.EXPIRED
_UNAVAILABLE, _IS_DEGRADED, _IS_PENDING = Phase.UNAVAILABLE, Phase.DEGRADED, Phase.PENDING
_ALL, _EXISTING_ONLY = Drain.ALL, Drain.EXISTING_ONLY
_THERE = frozenset({Membership.ALIVE, Membership.SUSPECT})


@dataclass(frozen=True, slots=True)
class Rules:
    """A network's admission settings. `strategy` selects the load signals; `ttl_s` expires stale providers."""

    admission: Policy
    strategy: str
    weights: Weights
    ttl_s: float


@dataclass(frozen=True, slots=True)
class Standpoint:
    """The state of a provider's site, as an input to admission.

    remote: the provider was learned through gossip.
    member: the site's mesh membership, if any.
    grace: the start-up grace period applies, so only a manual drain limits admission.
    """

    place: Place
    verified: bool
    told: bool = False
    member: Member | None = None
    grace: bool = False


@dataclass(frozen=True, slots=True)
class Kept:
    """The inputs and results of a provider's last admission step.

    stable_until: the results remain valid until this time if the inputs do not change.
    """

    capacity: Capacity
    standpoint: Standpoint
    rules: Rules
    freshness: Freshness
    admitted: Admitted
    offers: tuple[Offer, ...]
    rests_until: float


def key_of(capacity: Capacity) -> Key:
    return (capacity.network, capacity.site, capacity.provider)


def step(
    capacity: Capacity,
    standpoint: Standpoint,
    admitted: Admitted,
    kept: Kept | None,
    rules: Rules,
    now: float,
) -> Kept:
    """Compute a provider's admission and offers, returning *previous* itself if nothing changed."""
    if kept is not None and now < kept.rests_until and _is_same(capacity, standpoint, kept, rules):
        return kept
    freshness = _FRESH if standpoint.grace else fresh(capacity, standpoint, rules.ttl_s, now)
    sample = _sample(capacity, rules.strategy, now)
    admitted = admit(admitted, sample, limit(capacity, standpoint, freshness), rules.admission, now)
    offers = None
    if (
        kept is not None
        and kept.rules == rules
        and kept.capacity == capacity
        and kept.standpoint == standpoint
        and kept.freshness is freshness
        and kept.admitted.state is admitted.state
        and kept.admitted.reason is admitted.reason
    ):
        if kept.admitted == admitted:
            return kept
        offers = kept.offers
    if offers is None:
        offers = tuple(_offers(capacity, standpoint, freshness, admitted, rules.weights))
    rests_until = _rests_until(capacity, standpoint, admitted, rules)
    return Kept(capacity, standpoint, rules, freshness, admitted, offers, rests_until)


def _is_same(capacity: Capacity, standpoint: Standpoint, kept: Kept, rules: Rules) -> bool:
    """Compare the inputs by identity, as a fast path for unchanged providers."""
    return kept.capacity is capacity and kept.standpoint is standpoint and kept.rules is rules


def _rests_until(capacity: Capacity, standpoint: Standpoint, admitted: Admitted, rules: Rules) -> float:
    """Return when an open provider's sample goes stale, or -inf if it needs evaluating every time."""
    if not capacity.measured or standpoint.grace or not is_at_rest(admitted, rules.admission):
        return -math.inf
    return capacity.at + capacity.fresh_for_s - capacity.age_s


def fresh(capacity: Capacity, standpoint: Standpoint, ttl_s: float, now: float) -> Freshness:
    """Classify a report: stale if it is old or its site is down, and expired *ttl_s* later."""
    stale_s = capacity.age_s + (now - capacity.at) - capacity.fresh_for_s
    if standpoint.told:
        stale_s = max(stale_s, _gone_s(standpoint.member, capacity, now))
    if stale_s <= 0:
        return _FRESH
    return _IS_EXPIRED if stale_s > ttl_s else _IS_STALE


def _gone_s(member: Member | None, capacity: Capacity, now: float) -> float:
    """Return the site's downtime in seconds: positive if it is down, negative otherwise."""
    if member is not None and member.state in _THERE:
        return -1.0
    return max(now - (capacity.at if member is None else member.since), _AN_INSTANT_S)


def limit(capacity: Capacity, standpoint: Standpoint, freshness: Freshness) -> Limit | None:
    """Return the strictest admission limit. Only manual drains apply during the start-up grace period."""
    if capacity.drain is _ALL:
        return _DRAINED
    if not standpoint.grace:
        if capacity.phase is _UNAVAILABLE:
            return _UNHEALTHY
        if freshness is _IS_EXPIRED:
            return _EXPIRED
    if capacity.drain is _EXISTING_ONLY:
        return _DRAINING
    if standpoint.grace:
        return None
    if freshness is _IS_STALE:
        return _STALE
    if capacity.phase is _IS_DEGRADED:
        return _DEGRADED
    return _PENDING if capacity.phase is _IS_PENDING else None


def _sample(capacity: Capacity, strategy: str, now: float) -> Sample | None:
    """Return the latest load sample. A provider without metrics gets an idle sample every second."""
    if not capacity.measured:
        return Sample(int(now), 0.0)
    if capacity.reading is None:
        return None
    return Sample(capacity.reading, pressure(capacity.signals, strategy))


def pressure(signals: Signals, strategy: str) -> float | None:
    """Return the highest load signal that *strategy* uses, or None if all are missing."""
    if strategy == "noMetrics":
        return 0.0
    queue, kv_cache = signals.queue, signals.kv_cache
    if strategy == "queueDepth":
        return queue
    if strategy == "kvCachePressure" or queue is None:
        return kv_cache
    return queue if kv_cache is None else max(queue, kv_cache)


def _offers(
    capacity: Capacity, standpoint: Standpoint, freshness: Freshness, admitted: Admitted, weights: Weights
) -> list[Offer]:
    base = score_anywhere(capacity.signals, weights)
    return [
        Offer(
            kind=INFERENCE_MODEL,
            name=model,
            place=standpoint.place,
            cluster=capacity.cluster,
            stable_id=stable_id(INFERENCE_MODEL, model, capacity.site, capacity.cluster),
            provider=capacity.provider,
            category=capacity.category,
            access=capacity.access,
            trusted=standpoint.verified,
            phase=Phase.AVAILABLE if standpoint.grace else capacity.phase,
            freshness=freshness,
            admission=admitted.state,
            reason=admitted.reason,
            signals=capacity.signals,
            base=base,
            credential=capacity.credential,
        )
        for model in capacity.models
    ]


def by_capability(kept: Mapping[Key, Kept]) -> dict[tuple[str, str], tuple[Offer, ...]]:
    """Group offers by (kind, name), in tuples shared by the rankings of all gateways."""
    found: dict[tuple[str, str], list[Offer]] = {}
    for provider in kept.values():
        for offer in provider.offers:
            found.setdefault((offer.kind, offer.name), []).append(offer)
    return {capability: tuple(same) for capability, same in found.items()}
