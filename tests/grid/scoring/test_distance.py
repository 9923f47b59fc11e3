"""Locality tiers, including sites without a region or zone."""

import pytest

from grid.contract.overlay import Tier
from grid.scoring.distance import UNKNOWN_LOCATION, SiteLocation, distance

EDGE = SiteLocation("edge", "us-east", "1a")


@pytest.mark.parametrize(
    ("perspective", "provider", "tier"),
    [
        pytest.param(EDGE, SiteLocation("edge"), Tier.SAME_SITE, id="the same site, whatever else it says"),
        pytest.param(EDGE, SiteLocation("p", "us-east", "1a"), Tier.SAME_ZONE, id="the same zone"),
        pytest.param(EDGE, SiteLocation("p", "us-east", "1b"), Tier.SAME_REGION, id="another zone"),
        pytest.param(EDGE, SiteLocation("p", "us-east"), Tier.SAME_REGION, id="a provider without zone"),
        pytest.param(
            SiteLocation("edge", "r"),
            SiteLocation("p", "r", "1a"),
            Tier.SAME_REGION,
            id="an edge without zone",
        ),
        pytest.param(
            SiteLocation("edge", "r"), SiteLocation("p", "r"), Tier.SAME_REGION, id="neither says a zone"
        ),
        pytest.param(
            EDGE, SiteLocation("p", "eu-west", "1a"), Tier.CROSS_REGION, id="a zone of another region"
        ),
        pytest.param(EDGE, SiteLocation("p", "", "1a"), Tier.UNKNOWN, id="a provider without region"),
        pytest.param(
            SiteLocation("edge"), SiteLocation("p", "us-east"), Tier.UNKNOWN, id="an edge without region"
        ),
        pytest.param(SiteLocation("edge"), SiteLocation("p"), Tier.UNKNOWN, id="neither says a region"),
        pytest.param(
            UNKNOWN_LOCATION, SiteLocation("p", "us-east"), Tier.UNKNOWN, id="an edge that is nowhere"
        ),
        pytest.param(
            UNKNOWN_LOCATION, UNKNOWN_LOCATION, Tier.UNKNOWN, id="nowhere is not the same site as nowhere"
        ),
    ],
)
def test_distance(perspective: SiteLocation, provider: SiteLocation, tier: Tier) -> None:
    assert distance(perspective, provider) is tier
