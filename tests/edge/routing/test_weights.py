"""Weights divide traffic among equals, and a ramp limits a provider even when it is alone in its tier."""

from collections import Counter
from dataclasses import replace

import pytest

from edge.routing.select import RouteQuery, SelectionPolicy, Spread, select
from grid.contract.overlay import Admission, Tier
from tests.edge.kit.routing import KIND, MODEL, Edge, candidate, snapshot
from tests.edge.kit.two_hops import TwoHops
from tests.kit import overlays

COUNT = 2000
A, B, C = (candidate(site, rank) for rank, site in enumerate("abc"))
FAR = candidate("far", 9, tier=Tier.CROSS_REGION)


def sites(*candidates, spread=None):
    """Route COUNT requests: as new sessions, or without a session if *spread* is given."""
    routes, policy = snapshot(*candidates), SelectionPolicy(spread=spread or Spread.DETERMINISTIC)
    queries = (RouteQuery(KIND, MODEL, turn=n, spread_key=b"id-%d" % n) for n in range(COUNT))
    return [select(routes, q, policy, key=None if spread else q.spread_key).candidate.site for q in queries]


def shares(chosen):
    return pytest.approx({site: 100 * count / COUNT for site, count in Counter(chosen).items()}, abs=3.5)


@pytest.mark.parametrize("spread", [None, Spread.ROUND_ROBIN, Spread.RENDEZVOUS])
def test_weights_apply_within_the_best_tier(spread):
    weighted = [replace(each, weight=weight) for each, weight in ((A, 5), (B, 3), (C, 2), (FAR, 1000))]
    assert shares(sites(*weighted, spread=spread)) == {"a": 50, "b": 30, "c": 20}


@pytest.mark.parametrize(
    ("before", "after"),
    [(A, replace(A, weight=3)), (replace(A, ramp_percent=20), replace(A, ramp_percent=70))],
)
def test_an_increase_moves_keys_only_to_that_candidate(before, after):
    moves = zip(sites(before, B, C), sites(after, B, C), strict=True)
    assert {new for old, new in moves if old != new} == {"a"}


@pytest.mark.parametrize("spread", [None, *Spread])
def test_the_next_tier_keeps_the_rest_during_a_ramp(spread):
    assert shares(sites(replace(A, ramp_percent=30), FAR, spread=spread)) == {"a": 30, "far": 70}


@pytest.mark.parametrize(
    "other", [{"fresh": False}, {"admission": Admission.EXISTING_ONLY}, {"ramp_percent": 10}]
)
def test_a_ramp_needs_a_better_alternative(other):
    assert set(sites(replace(A, ramp_percent=10), replace(FAR, **other))) == {"a"}


def test_a_ramp_limits_neither_bound_sessions_nor_failover():
    edge, ramping = Edge(), snapshot(replace(A, ramp_percent=1), FAR)
    assert Edge().site(ramping) == "far"
    assert edge.ask(ramping, tried=(FAR.stable_id,)).decision.candidate.site == "a"
    assert edge.site(ramping) == "a"


async def test_a_gateway_draws_for_every_request(tmp_path):
    near = overlays.candidate("site-0", cluster="site-0", ramp_percent=30)
    far = overlays.candidate("site-1", cluster="site-1", rank=1, selection_tier="cross_region")
    async with TwoHops(tmp_path) as hops:
        returning, _ = await hops.add_backend(), await hops.add_backend()
        await hops.start_edge(candidates=[near, far])
        assert set(await hops.statuses(100)) == {200}
    assert 18 <= len(returning.received) <= 42
