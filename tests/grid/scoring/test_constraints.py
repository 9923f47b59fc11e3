"""Hard constraints reject offers in the documented order, regardless of score."""

import dataclasses

import pytest

from grid.contract.overlay import Admission
from grid.scoring.admission import AdmissionReason
from grid.scoring.constraints import Refusal, admitted, refuse
from grid.scoring.distance import UNKNOWN_LOCATION, SiteLocation
from grid.scoring.health import ProviderPhase
from grid.scoring.offer import Freshness, GatewayProfile, GatewayView, Offer
from tests.grid.kit.offers import EDGE_EAST, offer

LABELLED = dataclasses.replace(EDGE_EAST, labels={"tier": "gold", "team": "a"})
EU_EDGE = GatewayView(SiteLocation("edge", "eu", "", "eu"))
GOLD = (("tier", "gold"),)


@pytest.mark.parametrize(
    ("what", "view", "refusal"),
    [
        pytest.param(offer(), EDGE_EAST, None, id="a sound offer passes"),
        pytest.param(offer(access=GOLD), LABELLED, None, id="the edge site's labels match"),
        pytest.param(offer(access=GOLD), EDGE_EAST, Refusal.ACCESS_POLICY, id="the edge site has no label"),
        pytest.param(
            offer(access=(("tier", "gold"), ("team", "b"))),
            LABELLED,
            Refusal.ACCESS_POLICY,
            id="one label differs",
        ),
        pytest.param(
            offer(access=GOLD),
            GatewayView(UNKNOWN_LOCATION),
            Refusal.ACCESS_POLICY,
            id="an edge that is nowhere",
        ),
        pytest.param(offer(), EU_EDGE, Refusal.RESIDENCY, id="the provider says no zone"),
        pytest.param(
            offer(SiteLocation("p", "eu", "", "us")),
            EU_EDGE,
            Refusal.RESIDENCY,
            id="another sovereignty zone",
        ),
        pytest.param(offer(SiteLocation("p", "eu", "", "eu")), EU_EDGE, None, id="the same sovereignty zone"),
        pytest.param(
            offer(SiteLocation("p", "eu", "", "us")), EDGE_EAST, None, id="an edge without one does not ask"
        ),
        pytest.param(offer(trusted=False), EDGE_EAST, Refusal.SITE_NOT_ACTIVE, id="a site not verified"),
        pytest.param(
            offer(phase=ProviderPhase.UNAVAILABLE),
            EDGE_EAST,
            Refusal.PROVIDER_UNAVAILABLE,
            id="a provider that is down",
        ),
        pytest.param(
            offer(phase=ProviderPhase.DEGRADED), EDGE_EAST, None, id="a degraded one is admission's matter"
        ),
        pytest.param(
            offer(freshness=Freshness.EXPIRED), EDGE_EAST, Refusal.STATE_EXPIRED, id="state long lost"
        ),
        pytest.param(
            offer(freshness=Freshness.STALE), EDGE_EAST, None, id="a stale one is admission's matter"
        ),
        pytest.param(
            offer(admission=Admission.NONE), EDGE_EAST, Refusal.ADMISSION_CLOSED, id="nothing admitted at all"
        ),
        pytest.param(offer(admission=Admission.EXISTING_ONLY), EDGE_EAST, None, id="existing sessions only"),
    ],
)
def test_constraints(what: Offer, view: GatewayView, refusal: Refusal | None) -> None:
    assert refuse(what, view) is refusal


def test_the_first_constraint_in_the_documents_order_gives_the_reason() -> None:
    hopeless = offer(
        access=GOLD,
        external=True,
        trusted=False,
        phase=ProviderPhase.UNAVAILABLE,
        freshness=Freshness.EXPIRED,
        admission=Admission.NONE,
    )
    view = dataclasses.replace(EU_EDGE, external_egress=False)
    found = []
    for repair in (
        {"access": ()},
        {"place": SiteLocation("p", "eu", "", "eu")},
        {"external": False},
        {"trusted": True},
        {"phase": ProviderPhase.AVAILABLE},
        {"freshness": Freshness.FRESH},
        {"admission": Admission.NEW_AND_EXISTING},
    ):
        found.append(refuse(hopeless, view))
        hopeless = dataclasses.replace(hopeless, **repair)
    assert refuse(hopeless, view) is None
    found.insert(1, refuse(hopeless, GatewayView(UNKNOWN_LOCATION, site_error="missing")))
    assert found == list(Refusal)


@pytest.mark.parametrize(
    ("reason", "profile", "admission"),
    [
        pytest.param(
            AdmissionReason.AWAITING_SAMPLE,
            GatewayProfile.EXTERNAL,
            Admission.EXISTING_ONLY,
            id="unknown, external",
        ),
        pytest.param(
            AdmissionReason.AWAITING_SAMPLE,
            GatewayProfile.WORKLOAD,
            Admission.NEW_AND_EXISTING,
            id="unknown, workload",
        ),
        pytest.param(
            AdmissionReason.METRICS_MISSING,
            GatewayProfile.WORKLOAD,
            Admission.NEW_AND_EXISTING,
            id="missing, workload",
        ),
        pytest.param(
            AdmissionReason.OVERLOADED,
            GatewayProfile.WORKLOAD,
            Admission.EXISTING_ONLY,
            id="overloaded, workload",
        ),
        pytest.param(
            AdmissionReason.STALE, GatewayProfile.WORKLOAD, Admission.EXISTING_ONLY, id="stale, workload"
        ),
    ],
)
def test_only_a_workload_gateway_tolerates_unknown_values(
    reason: AdmissionReason, profile: GatewayProfile, admission: Admission
) -> None:
    found = admitted(
        offer(admission=Admission.EXISTING_ONLY, reason=reason), GatewayView(UNKNOWN_LOCATION, {}, profile)
    )
    assert found is admission


@pytest.mark.parametrize("external", [True, False, None])
@pytest.mark.parametrize("may_leave", [True, False])
def test_without_egress_only_a_provider_that_is_known_to_be_inside_passes(external, may_leave):
    view = dataclasses.replace(EDGE_EAST, external_egress=may_leave)
    expected = None if may_leave or external is False else Refusal.EXTERNAL_EGRESS
    assert refuse(offer(external=external), view) is expected
