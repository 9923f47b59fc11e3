"""Overlay age states and hard expiry."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.routing.freshness import AgePolicy, Freshness, HardExpiry, OverlayAge, check_freshness
from tests.edge.kit.routing import snapshot

LAB = AgePolicy(degraded_after_s=10, not_ready_after_s=30)
STRICT = AgePolicy(degraded_after_s=10, not_ready_after_s=30, hard_expiry=HardExpiry.REJECT)
OLDER = AgePolicy(None, None, expires_after_s=60, hard_expiry=HardExpiry.REJECT)


@pytest.mark.parametrize(
    ("policy", "valid_until", "now", "expected", "ready"),
    [
        pytest.param(LAB, 1060, 1000, Freshness(OverlayAge.OK, 0, serves=True), True, id="just accepted"),
        pytest.param(LAB, 1060, 1009.5, Freshness(OverlayAge.OK, 9.5, serves=True), True, id="below the warning threshold"),
        pytest.param(LAB, 1060, 1010, Freshness(OverlayAge.DEGRADED, 10, serves=True), True, id="Edge reports degraded when update age crosses the warning threshold"),
        pytest.param(LAB, 1060, 1030, Freshness(OverlayAge.NOT_READY, 30, serves=True), False, id="Edge becomes globally unready after the configured readiness threshold"),
        pytest.param(LAB, 1060, 1060, Freshness(OverlayAge.EXPIRED, 60, serves=True), False, id="past valid_until: unready, and served"),
        pytest.param(STRICT, 1060, 1030, Freshness(OverlayAge.NOT_READY, 30, serves=True), False, id="unready is not expired"),
        pytest.param(STRICT, 1060, 1060, Freshness(OverlayAge.EXPIRED, 60, serves=False), False, id="A stricter hard-expiry policy may reject new requests"),
        pytest.param(STRICT, 1005, 1005, Freshness(OverlayAge.EXPIRED, 5, serves=False), False, id="valid_until before any age"),
        pytest.param(STRICT, None, 9000, Freshness(OverlayAge.NOT_READY, 8000, serves=True), False, id="an older format does not expire by itself"),
        pytest.param(OLDER, None, 1059, Freshness(OverlayAge.OK, 59, serves=True), True, id="the gateway's own limit, before"),
        pytest.param(OLDER, None, 1060, Freshness(OverlayAge.EXPIRED, 60, serves=False), False, id="the gateway's own limit, after"),
        pytest.param(LAB, 1060, 400, Freshness(OverlayAge.OK, 0, serves=True), True, id="a clock set back makes nothing older"),
    ],
)  # fmt: skip
def test_age(
    policy: AgePolicy, valid_until: float | None, now: float, expected: Freshness, ready: bool
) -> None:
    found = check_freshness(snapshot(accepted_at=1000, valid_until=valid_until), policy, now)
    assert found == expected
    assert found.is_ready is ready


def test_before_the_first_overlay_nothing_is_ready_or_served() -> None:
    found = check_freshness(None, LAB, 1000)
    assert found == Freshness(OverlayAge.ABSENT, None, serves=False)
    assert not found.is_ready


@given(st.floats(0, 200), st.floats(0, 200), st.sampled_from([LAB, STRICT, OLDER]))
def test_freshness_never_improves_with_time(one: float, other: float, policy: AgePolicy) -> None:
    order = list(OverlayAge)
    loaded = snapshot(accepted_at=0, valid_until=100)
    sooner, later = (check_freshness(loaded, policy, now) for now in sorted((one, other)))
    assert order.index(sooner.state) <= order.index(later.state)
    assert sooner.serves or not later.serves
