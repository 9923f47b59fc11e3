"""Report freshness, admission limits and pressure."""

import dataclasses

import pytest

from grid.contract.overlay import Admission
from grid.mesh.model import Drain, Membership, ProviderCapacity, SiteMember
from grid.reconcile.decide.offers import (
    AdmissionRules,
    SiteContext,
    admit_provider,
    limit,
    pressure,
    report_freshness,
)
from grid.scoring.admission import AdmissionReason, HysteresisPolicy, initial_admission
from grid.scoring.distance import SiteLocation
from grid.scoring.health import ProviderPhase
from grid.scoring.offer import Freshness
from grid.scoring.signals import Signals, Weights
from tests.grid.kit.observed_states import NOW, capacity

HERE = SiteContext(SiteLocation("provider-east"), verified=True)
RULES = AdmissionRules(HysteresisPolicy(), "combined", Weights(), ttl_s=300.0)


def remote(state: Membership | None, since: float = NOW - 10) -> SiteContext:
    member = None if state is None else SiteMember(state, since)
    return dataclasses.replace(HERE, remote=True, member=member)


@pytest.mark.parametrize(
    ("what", "site_context", "freshness"),
    [
        pytest.param(capacity(), HERE, Freshness.FRESH, id="measured here, now"),
        pytest.param(capacity(at=NOW - 30), HERE, Freshness.FRESH, id="30 s old"),
        pytest.param(capacity(at=NOW - 31), HERE, Freshness.STALE, id="31 s old"),
        pytest.param(capacity(at=NOW - 330), HERE, Freshness.STALE, id="stale for its whole time"),
        pytest.param(capacity(at=NOW - 331), HERE, Freshness.EXPIRED, id="stale for longer"),
        pytest.param(
            capacity(age_s=20, at=NOW - 11), HERE, Freshness.STALE, id="old when it came, and since"
        ),
        pytest.param(capacity(at=NOW - 50, fresh_for_s=60), HERE, Freshness.FRESH, id="fresh for longer"),
        pytest.param(capacity(), remote(Membership.ALIVE), Freshness.FRESH, id="told by a living site"),
        pytest.param(capacity(), remote(Membership.SUSPECT), Freshness.FRESH, id="told by a suspect one"),
        pytest.param(capacity(), remote(Membership.DEAD), Freshness.STALE, id="its site died 10 s ago"),
        pytest.param(capacity(), remote(Membership.DEAD, NOW), Freshness.STALE, id="its site died just now"),
        pytest.param(
            capacity(), remote(Membership.DEAD, NOW - 301), Freshness.EXPIRED, id="its site died long ago"
        ),
        pytest.param(capacity(), remote(Membership.LEFT), Freshness.STALE, id="its site left"),
        pytest.param(capacity(), remote(None), Freshness.STALE, id="its site is not in the mesh"),
    ],
)
def test_freshness(what: ProviderCapacity, site_context: SiteContext, freshness: Freshness) -> None:
    assert report_freshness(what, site_context, 300.0, NOW) is freshness


GRACE = dataclasses.replace(HERE, grace=True)


@pytest.mark.parametrize(
    ("what", "site_context", "freshness", "reason"),
    [
        pytest.param(capacity(), HERE, Freshness.FRESH, None, id="none"),
        pytest.param(
            capacity(drain=Drain.ALL, phase=ProviderPhase.UNAVAILABLE),
            HERE,
            Freshness.EXPIRED,
            AdmissionReason.DRAINED,
            id="drained",
        ),
        pytest.param(
            capacity(phase=ProviderPhase.UNAVAILABLE),
            HERE,
            Freshness.EXPIRED,
            AdmissionReason.UNHEALTHY,
            id="down",
        ),
        pytest.param(capacity(), HERE, Freshness.EXPIRED, AdmissionReason.EXPIRED, id="expired"),
        pytest.param(
            capacity(drain=Drain.EXISTING_ONLY),
            HERE,
            Freshness.STALE,
            AdmissionReason.DRAINING,
            id="draining",
        ),
        pytest.param(
            capacity(phase=ProviderPhase.DEGRADED), HERE, Freshness.STALE, AdmissionReason.STALE, id="stale"
        ),
        pytest.param(
            capacity(phase=ProviderPhase.DEGRADED),
            HERE,
            Freshness.FRESH,
            AdmissionReason.DEGRADED,
            id="degraded",
        ),
        pytest.param(
            capacity(phase=ProviderPhase.PENDING),
            HERE,
            Freshness.FRESH,
            AdmissionReason.PENDING,
            id="pending",
        ),
        pytest.param(
            capacity(phase=ProviderPhase.UNAVAILABLE), GRACE, Freshness.EXPIRED, None, id="in grace, down"
        ),
        pytest.param(
            capacity(drain=Drain.ALL), GRACE, Freshness.FRESH, AdmissionReason.DRAINED, id="in grace, drained"
        ),
        pytest.param(
            capacity(drain=Drain.EXISTING_ONLY),
            GRACE,
            Freshness.FRESH,
            AdmissionReason.DRAINING,
            id="in grace, draining",
        ),
    ],
)
def test_the_strictest_limit_applies(
    what: ProviderCapacity, site_context: SiteContext, freshness: Freshness, reason: AdmissionReason | None
) -> None:
    found = limit(what, site_context, freshness)
    assert (found.reason if found else None) is reason


@pytest.mark.parametrize(
    ("strategy", "signals", "expected"),
    [
        pytest.param("combined", Signals(queue=0.2, kv_cache=0.6), 0.6, id="the fullest of both"),
        pytest.param("combined", Signals(queue=0.2), 0.2, id="the one there is"),
        pytest.param("combined", Signals(prefix_hit=0.9), None, id="neither"),
        pytest.param("queueDepth", Signals(queue=0.2, kv_cache=0.6), 0.2, id="the queue alone"),
        pytest.param("kvCachePressure", Signals(queue=0.2), None, id="the cache alone, and it is missing"),
        pytest.param("noMetrics", Signals(queue=1.0), 0.0, id="nothing is looked at"),
    ],
)
def test_pressure(strategy: str, signals: Signals, expected: float | None) -> None:
    assert pressure(signals, strategy) == expected


def test_unchanged_capacity_reuses_its_offers() -> None:
    first = admit_provider(capacity(), HERE, initial_admission(NOW), None, RULES, NOW)
    again = admit_provider(capacity(), HERE, first.admitted, first, RULES, NOW + 1)
    assert again is first
    newer = admit_provider(capacity(reading=2, at=NOW + 2), HERE, again.admitted, again, RULES, NOW + 2)
    assert newer.offers == first.offers
    busier = admit_provider(capacity(signals=Signals(queue=0.5)), HERE, first.admitted, first, RULES, NOW + 1)
    assert busier.offers != first.offers


def test_a_counter_only_admission_step_reuses_its_offers() -> None:
    first = admit_provider(capacity(measured=False), HERE, initial_admission(NOW), None, RULES, NOW)
    again = admit_provider(capacity(measured=False), HERE, first.admitted, first, RULES, NOW + 1)
    assert again.admitted.sample != first.admitted.sample
    assert again.offers is first.offers


def test_an_offer_for_each_model() -> None:
    found = admit_provider(capacity(models=("a", "b")), HERE, initial_admission(NOW), None, RULES, NOW)
    assert [offer.name for offer in found.offers] == ["a", "b"]
    assert {offer.admission for offer in found.offers} == {Admission.NEW_AND_EXISTING}
