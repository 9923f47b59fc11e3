"""Ranking is total, independent of input order and stable under metric noise."""

import dataclasses
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.contract.overlay import ADMISSION_ORDER, TIER_ORDER, Admission, Tier
from grid.scoring.admission import AdmissionReason
from grid.scoring.constraints import Refusal
from grid.scoring.distance import UNKNOWN_LOCATION, SiteLocation, distance
from grid.scoring.health import ProviderPhase
from grid.scoring.offer import Freshness, GatewayView, Offer
from grid.scoring.rank import DEAD_BAND, Ranking, RankingPolicy, RoutingOrder, ScoredOffer, rank
from grid.scoring.signals import PRESETS, BackendKind, Signals, Weights
from tests.grid.kit.offers import EAST, EDGE_EAST, EDGE_WEST, WEST, offer

pytestmark = pytest.mark.slow

GEOGRAPHY, SCORE = RankingPolicy(RoutingOrder.GEOGRAPHY_FIRST), RankingPolicy(RoutingOrder.SCORE_FIRST)
BUSY, IDLE = Signals(queue=0.8, kv_cache=0.6), Signals(queue=0.0, kv_cache=0.0)


def sites(ranking: Ranking) -> list[str]:
    return [placed.offer.place.site for placed in ranking.ranked]


@pytest.mark.parametrize(
    ("offers", "view", "preference", "expected"),
    [
        pytest.param(
            [offer(WEST), offer(EAST)],
            EDGE_EAST,
            GEOGRAPHY,
            ["provider-east", "provider-west"],
            id="edge-east prefers provider-east over provider-west with equal metrics",
        ),
        pytest.param(
            [offer(EAST), offer(WEST)],
            EDGE_WEST,
            GEOGRAPHY,
            ["provider-west", "provider-east"],
            id="edge-west prefers provider-west",
        ),
        pytest.param(
            [offer(EAST, phase=ProviderPhase.UNAVAILABLE), offer(WEST)],
            EDGE_EAST,
            GEOGRAPHY,
            ["provider-west"],
            id="unavailable same-region provider is excluded",
        ),
        pytest.param(
            [offer(EAST, freshness=Freshness.STALE, admission=Admission.EXISTING_ONLY), offer(WEST)],
            EDGE_EAST,
            GEOGRAPHY,
            ["provider-west", "provider-east"],
            id="stale same-region provider loses to fresh cross-region provider",
        ),
        pytest.param(
            [offer(EAST, freshness=Freshness.STALE, admission=Admission.EXISTING_ONLY), offer(WEST)],
            EDGE_EAST,
            SCORE,
            ["provider-west", "provider-east"],
            id="stale same-region provider loses to fresh cross-region provider, score first",
        ),
        pytest.param(
            [offer(EAST, BUSY), offer(WEST, IDLE)],
            EDGE_EAST,
            GEOGRAPHY,
            ["provider-east", "provider-west"],
            id="a busy same-region versus idle cross-region decision: geography first stays near while it is open",
        ),
        pytest.param(
            [
                offer(EAST, BUSY, admission=Admission.EXISTING_ONLY, reason=AdmissionReason.OVERLOADED),
                offer(WEST, IDLE),
            ],
            EDGE_EAST,
            GEOGRAPHY,
            ["provider-west", "provider-east"],
            id="a busy same-region versus idle cross-region decision: geography first goes far once admission closes",
        ),
        pytest.param(
            [offer(EAST, BUSY), offer(WEST, IDLE)],
            EDGE_EAST,
            SCORE,
            ["provider-west", "provider-east"],
            id="a busy same-region versus idle cross-region decision follows documented scoring weights, score first",
        ),
        pytest.param(
            [offer(EAST, Signals(queue=0.2, kv_cache=0.1)), offer(WEST, IDLE)],
            EDGE_EAST,
            SCORE,
            ["provider-east", "provider-west"],
            id="slightly busy and near is worth more than idle and far, score first",
        ),
        pytest.param(
            [offer(EAST, access=(("tier", "gold"),)), offer(WEST)],
            dataclasses.replace(EDGE_EAST, labels={"tier": "silver"}),
            GEOGRAPHY,
            ["provider-west"],
            id="provider access policy evaluates the edge site's labels",
        ),
        pytest.param(
            [offer(EAST, category=BackendKind.API_PROVIDER), offer(SiteLocation("other-east", "us-east"))],
            EDGE_EAST,
            GEOGRAPHY,
            ["other-east", "provider-east"],
            id="own capacity comes before a third party's at the same distance",
        ),
        pytest.param(
            [offer(EAST), offer(SiteLocation("nowhere-said")), offer(WEST)],
            EDGE_EAST,
            GEOGRAPHY,
            ["provider-east", "provider-west", "nowhere-said"],
            id="a provider that says no region stands last",
        ),
        pytest.param(
            [offer(EAST, IDLE, freshness=Freshness.STALE), offer(EAST, IDLE, cluster="a-fresh-one")],
            EDGE_EAST,
            GEOGRAPHY,
            ["provider-east", "provider-east"],
            id="two at one site are both there",
        ),
    ],
)
def test_order(
    offers: list[Offer], view: GatewayView, preference: RankingPolicy, expected: list[str]
) -> None:
    assert sites(rank(offers, view, preference)) == expected


def test_an_idle_far_provider_can_outscore_a_busy_near_one() -> None:
    """Score first: 3.0 x 0.7 + 3.0 x 0.2 + 2.0 x 0.4 near, 3.0 x 0.4 + 3.0 + 2.0 far; the rest is equal."""
    far, near = rank([offer(EAST, BUSY), offer(WEST, IDLE)], EDGE_EAST, SCORE).ranked
    assert near.score == pytest.approx(2.1 + 0.6 + 0.8 + 2.5)
    assert far.score == pytest.approx(1.2 + 3.0 + 2.0 + 2.5)


def test_an_edge_without_a_location_has_unknown_distances() -> None:
    ranking = rank([offer(EAST), offer(WEST)], GatewayView(UNKNOWN_LOCATION), GEOGRAPHY)
    assert {placed.tier for placed in ranking.ranked} == {Tier.UNKNOWN}


def test_without_metrics_an_order_is_distance_and_then_the_stable_id() -> None:
    preference = RankingPolicy(weights=PRESETS["noMetrics"])
    twins = [offer(SiteLocation(site, "us-east"), weights=PRESETS["noMetrics"]) for site in ("a", "b", "c")]
    expected = sorted(twins, key=lambda twin: twin.stable_id)
    assert [placed.offer for placed in rank(twins, EDGE_EAST, preference).ranked] == expected


def test_freshness_breaks_a_tie_of_score() -> None:
    stale = offer(EAST, cluster="a", freshness=Freshness.STALE)
    for twin in (offer(EAST, cluster=letter) for letter in "bcdef"):
        assert rank([stale, twin], EDGE_EAST, GEOGRAPHY).ranked[0].offer == twin


def test_rejected_offers_are_listed_with_their_reason() -> None:
    down, closed = offer(EAST, phase=ProviderPhase.UNAVAILABLE), offer(WEST, admission=Admission.NONE)
    ranking = rank([closed, down], EDGE_EAST, GEOGRAPHY)
    assert ranking.ranked == ()
    assert {(item.offer.place.site, item.refusal) for item in ranking.refused} == {
        ("provider-east", Refusal.PROVIDER_UNAVAILABLE),
        ("provider-west", Refusal.ADMISSION_CLOSED),
    }


def test_of_two_providers_that_are_one_candidate_the_first_by_name_is_kept() -> None:
    first, second = offer(EAST, BUSY, provider="a"), offer(EAST, IDLE, provider="b")
    ranking = rank([second, first], EDGE_EAST, GEOGRAPHY)
    assert [placed.offer for placed in ranking.ranked] == [first]
    assert ranking.duplicates == (second,)


def test_of_two_providers_that_are_one_candidate_the_one_that_is_up_is_kept() -> None:
    first, second = offer(EAST, provider="a", phase=ProviderPhase.UNAVAILABLE), offer(EAST, provider="b")
    ranking = rank([second, first], EDGE_EAST, GEOGRAPHY)
    assert [placed.offer for placed in ranking.ranked] == [second]
    assert ranking.duplicates == ()


REGIONS = st.sampled_from(["", "us-east", "eu-west"])
PLACES = st.builds(
    SiteLocation, st.sampled_from(["edge", "a", "b", "c"]), REGIONS, st.sampled_from(["", "z"])
)
SHARES = st.none() | st.sampled_from([0.0, 0.1, 0.15, 0.5, 0.55, 0.9])
KNOWN = (Tier.SAME_SITE, Tier.SAME_ZONE, Tier.SAME_REGION, Tier.CROSS_REGION)
EDGE = GatewayView(SiteLocation("edge", "us-east", "z"))
AT = {
    Tier.SAME_SITE: SiteLocation("edge", "us-east", "z"),
    Tier.SAME_ZONE: SiteLocation("near", "us-east", "z"),
    Tier.SAME_REGION: SiteLocation("same", "us-east", "y"),
    Tier.CROSS_REGION: SiteLocation("far", "eu-west", "z"),
}


@st.composite
def offer_lists(draw: st.DrawFn) -> list[Offer]:
    return [
        offer(
            draw(PLACES),
            Signals(draw(SHARES), draw(SHARES)),
            cluster=f"c{number}",
            category=draw(st.sampled_from(BackendKind)),
            phase=draw(st.sampled_from(ProviderPhase)),
            freshness=draw(st.sampled_from(Freshness)),
            admission=draw(st.sampled_from(Admission)),
        )
        for number in range(draw(st.integers(0, 8)))
    ]


PREFERENCES = st.builds(
    RankingPolicy,
    st.sampled_from(RoutingOrder),
    st.sampled_from([Weights(), *PRESETS.values()]),
    st.just(DEAD_BAND),
)


@given(offer_lists(), PREFERENCES, st.randoms(use_true_random=False), st.booleans())
def test_the_order_is_total_and_the_same_however_offers_come_in(
    offers: list[Offer],
    preference: RankingPolicy,
    random: Random,
    remembered: bool,
) -> None:
    shuffled = list(offers)
    random.shuffle(shuffled)
    previous = {item.stable_id: place for place, item in enumerate(offers[::2])} if remembered else {}
    ranking = rank(offers, EDGE, preference, previous)
    assert rank(shuffled, EDGE, preference, previous) == ranking
    assert len(ranking.ranked) + len(ranking.refused) == len(offers)


@given(offer_lists(), PREFERENCES)
def test_without_history_the_order_follows_the_sort_key(
    offers: list[Offer], preference: RankingPolicy
) -> None:
    ranked = rank(offers, EDGE, preference).ranked
    assert list(ranked) == sorted(ranked, key=lambda placed: sort_key(placed, preference.order))


@given(offer_lists(), PREFERENCES)
def test_ranking_again_keeps_the_order(offers: list[Offer], preference: RankingPolicy) -> None:
    first = rank(offers, EDGE, preference)
    assert rank(offers, EDGE, preference, positions(first)) == first


@given(
    st.lists(st.floats(-DEAD_BAND / 2, DEAD_BAND / 2), min_size=4, max_size=4), st.sampled_from(RoutingOrder)
)
def test_noise_within_the_dead_band_keeps_the_order(wiggle: list[float], order: RoutingOrder) -> None:
    twins = [offer(SiteLocation(site, "us-east")) for site in "abcd"]
    first = rank(twins, EDGE, RankingPolicy(order))
    wiggled = [dataclasses.replace(twin, base=twin.base + by) for twin, by in zip(twins, wiggle, strict=True)]
    assert positions(rank(wiggled, EDGE, RankingPolicy(order), positions(first))) == positions(first)


@given(offer_lists(), PREFERENCES, st.data())
def test_existing_candidates_swap_only_beyond_the_dead_band(
    offers: list[Offer], preference: RankingPolicy, data: st.DataObject
) -> None:
    old = data.draw(st.permutations(range(len(offers))))
    previous = {item.stable_id: place for place, item in zip(old, offers, strict=True)}
    ranked = rank(offers, EDGE, preference, previous).ranked
    for place, one in enumerate(ranked):
        for other in ranked[place + 1 :]:
            if hard(one, preference) == hard(other, preference):
                kept = previous[one.offer.stable_id] < previous[other.offer.stable_id]
                assert kept or one.score > other.score + DEAD_BAND


@given(
    offer_lists(),
    st.sampled_from(KNOWN),
    st.sampled_from(KNOWN),
    SHARES,
    st.sampled_from(BackendKind),
    st.sampled_from(RoutingOrder),
    st.data(),
)
def test_moving_a_provider_closer_never_lowers_it(
    others: list[Offer],
    one: Tier,
    other: Tier,
    queue: float | None,
    category: BackendKind,
    order: RoutingOrder,
    data: st.DataObject,
) -> None:
    """Uses known distances only. The moved provider keeps its identity and history."""
    near, far = sorted((one, other), key=TIER_ORDER.__getitem__)
    moving = offer(AT[far], Signals(queue), cluster="moving", category=category)
    moved = dataclasses.replace(moving, place=AT[near])
    assert distance(EDGE.place, moved.place) is near
    ids = [item.stable_id for item in (*others, moving)]
    past = data.draw(st.permutations(ids))[: data.draw(st.integers(0, len(ids)))]
    previous = {stable_id: place for place, stable_id in enumerate(past)}
    preference = RankingPolicy(order)
    before = positions(rank([*others, moving], EDGE, preference, previous))[moving.stable_id]
    after = positions(rank([*others, moved], EDGE, preference, previous))[moving.stable_id]
    assert after <= before


def positions(ranking: Ranking) -> dict[str, int]:
    return {placed.offer.stable_id: place for place, placed in enumerate(ranking.ranked)}


def hard(placed: ScoredOffer, preference: RankingPolicy) -> tuple[object, ...]:
    return sort_key(placed, preference.order)[:2]


def sort_key(placed: ScoredOffer, order: RoutingOrder) -> tuple[object, ...]:
    """Build the documented sort key; smaller values rank first."""
    admission, tier = ADMISSION_ORDER[placed.admission], TIER_ORDER[placed.tier]
    if order is RoutingOrder.GEOGRAPHY_FIRST:
        is_api = placed.offer.category is BackendKind.API_PROVIDER
        return (admission, (tier, is_api), -placed.score, not placed.fresh, placed.offer.stable_id)
    return (admission, not placed.fresh, -placed.score, tier, placed.offer.stable_id)


def test_of_duplicate_providers_the_most_open_is_kept() -> None:
    offers = [offer(provider="a", admission=Admission.EXISTING_ONLY), offer(provider="b")]
    assert [each.provider for each in rank(offers, EDGE_EAST, RankingPolicy()).offers] == ["b"]


def test_an_api_provider_does_not_take_the_tier_of_its_site() -> None:
    offers = [offer(EAST, category=BackendKind.API_PROVIDER), offer(WEST)]
    ranked = rank(offers, EDGE_EAST, RankingPolicy()).ranked
    assert [(each.offer.place, each.tier) for each in ranked] == [
        (WEST, Tier.CROSS_REGION),
        (EAST, Tier.UNKNOWN),
    ]


def test_a_busy_owned_provider_without_a_region_ranks_before_an_idle_api() -> None:
    api = offer(EAST, category=BackendKind.API_PROVIDER, base=9.0)
    owned = offer(SiteLocation("somewhere"), base=0.0)
    assert rank([api, owned], EDGE_EAST, RankingPolicy()).offers == (owned, api)
