"""The explain output lists every offer, and its score components add up."""

import pytest

from grid.contract.overlay import Admission
from grid.scoring.admission import AdmissionReason
from grid.scoring.distance import SiteLocation
from grid.scoring.explain import explain, parts
from grid.scoring.health import ProviderPhase
from grid.scoring.offer import Freshness
from grid.scoring.rank import RankingPolicy, rank
from grid.scoring.signals import Signals
from tests.grid.kit.offers import EAST, EDGE_EAST, WEST, offer


def test_explain() -> None:
    offers = [
        offer(EAST, Signals(0.5, 0.5, 0.5, 2500.0, 0.0), provider="sim-a"),
        offer(EAST, provider="sim-b"),
        offer(
            WEST,
            Signals(),
            freshness=Freshness.STALE,
            admission=Admission.EXISTING_ONLY,
            reason=AdmissionReason.STALE,
        ),
        offer(SiteLocation("down"), phase=ProviderPhase.UNAVAILABLE),
    ]
    assert list(explain(rank(offers, EDGE_EAST, RankingPolicy()), RankingPolicy())) == [
        (
            "0  provider-east by gateway-provider-east: new_and_existing (open), same_region, fresh, score 7.60 = "
            "locality 2.10 + queue 1.50 + kv 1.00 + prefix 1.00 + latency 1.00 + cost 1.00"
        ),
        (
            "1  provider-west by gateway-provider-west: existing_only (stale), cross_region, stale, score 6.20 = "
            "locality 1.20 + queue 1.50 + kv 1.00 + prefix 1.00 + latency 1.00 + cost 0.50"
        ),
        "-  down by gateway-down: refused, provider_unavailable",
        "-  provider-east by gateway-provider-east: duplicate, sim-b is the same candidate",
    ]


def test_score_components_add_up() -> None:
    (placed,) = rank([offer(EAST, Signals(0.3, 0.2, 0.9, 40.0, 0.01))], EDGE_EAST, RankingPolicy()).ranked
    assert parts(placed, RankingPolicy()).total == pytest.approx(placed.score)
