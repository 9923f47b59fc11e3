"""The time to first token beside other routers' rules, on servers that batch and cache, in virtual time."""

from dataclasses import replace
from functools import cache
from typing import ClassVar

import pytest

from tests.edge.routing.balancing.prefill_scenes import (
    Gateway,
    GatewayWithoutAffinity,
    LeastConnections,
    LongestMatch,
    PrefixHash,
    Scene,
    play,
)
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

DOCUMENTS = Scene(("documents",))
INLINE = Scene(("inline",))
AGENTS = Scene(("agents",))
CODING = Scene(("coding",), reports=False)
MIXED = Scene(("mixed",))
SEEDS = some_of((1, 2, 3))

played = cache(play)


def mean_s(scene, router):
    return sum(played(scene, router, seed).mean_s for seed in (1, 2, 3)) / 3


def best_peer_s(scene, seed):
    return min(played(scene, peer, seed).mean_s for peer in (LeastConnections, LongestMatch))


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("scene", "bound"),
    [
        pytest.param(DOCUMENTS, 1.1, id="documents"),
        pytest.param(INLINE, 1.1, id="inline"),
        pytest.param(AGENTS, 1.0, id="agents"),
        pytest.param(MIXED, 0.7, id="mixed"),
        pytest.param(replace(DOCUMENTS, edges=3), 0.5, id="documents at three edges"),
        pytest.param(replace(INLINE, edges=3, reports=False), 0.5, id="inline at three edges, no reports"),
        pytest.param(replace(AGENTS, edges=3), 0.5, id="agents at three edges"),
        pytest.param(replace(AGENTS, edges=3, reports=False), 0.5, id="agents at three edges, no reports"),
        pytest.param(replace(MIXED, streams=False), 0.7, id="not streamed"),
        pytest.param(replace(MIXED, slowness=3, load=0.7), 0.7, id="one slow server"),
    ],
)
def test_first_tokens_against_the_best_peer(scene, bound, seed):
    assert played(scene, Gateway, seed).mean_s <= bound * best_peer_s(scene, seed)


@pytest.mark.long
@pytest.mark.parametrize(
    "scene",
    [
        pytest.param(MIXED, id="nothing shared"),
        pytest.param(replace(MIXED, edges=3), id="nothing shared, three edges"),
        pytest.param(replace(DOCUMENTS, documents=5, load=2), id="every server holds every document"),
        pytest.param(replace(DOCUMENTS, documents=200, load=0.7), id="too many documents"),
        pytest.param(replace(DOCUMENTS, documents=300, document_tokens=1000, load=2), id="short documents"),
        pytest.param(replace(DOCUMENTS, documents=20, document_tokens=20_000, load=0.5), id="long documents"),
        pytest.param(replace(DOCUMENTS, cache_tokens=80_000, load=0.8), id="small caches"),
        pytest.param(Scene(("documents", "mixed"), documents=30, load=0.5), id="two kinds of traffic"),
    ],
)
def test_affinity_is_never_clearly_worse_than_none(scene):
    assert mean_s(scene, Gateway) <= 1.1 * mean_s(scene, GatewayWithoutAffinity)


@pytest.mark.parametrize(
    "scene",
    [
        pytest.param(replace(DOCUMENTS, load=0.7), id="documents"),
        pytest.param(
            replace(DOCUMENTS, load=0.7, edges=3), id="documents at three edges", marks=pytest.mark.long
        ),
        pytest.param(replace(DOCUMENTS, load=0.5, streams=False), id="not streamed", marks=pytest.mark.long),
        pytest.param(replace(AGENTS, load=0.25, edges=3, reports=False), id="agents, no reports"),
    ],
)
def test_affinity_costs_nothing_on_servers_without_a_cache(scene):
    cacheless = replace(scene, cache_tokens=0)
    assert mean_s(cacheless, Gateway) <= 1.05 * mean_s(cacheless, GatewayWithoutAffinity)


@pytest.mark.parametrize("reports", [True, False])
def test_affinity_returns_when_the_servers_begin_to_cache(reports):
    scene = replace(DOCUMENTS, documents=40, load=0.7, reports=reports, caches_from_s=25)
    assert play(scene, Gateway, 1).cached > 1.2 * play(scene, GatewayWithoutAffinity, 1).cached


@pytest.mark.long
@pytest.mark.parametrize(("edges", "peer"), [(1, LongestMatch), (3, PrefixHash)])
def test_documents_without_reports_keep_up_with_the_policy_that_suits_them(edges, peer):
    scene = replace(DOCUMENTS, edges=edges, reports=False)
    seeds = range(1, 13)  # how evenly a hash fills the caches is luck
    ours = sum(play(scene, Gateway, seed).mean_s for seed in seeds)
    assert ours <= 1.1 * sum(play(scene, peer, seed).mean_s for seed in seeds)


def test_one_edge_spreads_coding_agents_as_well_as_three_do():
    scene = replace(CODING, seconds=80)
    assert play(scene, Gateway, 2).mean_s <= 1.1 * play(replace(scene, edges=3), Gateway, 2).mean_s


def test_three_edges_find_each_others_prompts_among_64_servers():
    scene = replace(DOCUMENTS, servers=64, edges=3, documents=60, load=2, seconds=45)
    assert play(scene, Gateway, 1).cached > 0.85


def test_one_popular_document_is_spread_over_the_servers():
    scene = replace(DOCUMENTS, documents=1, load=6, seconds=40)
    assert play(scene, Gateway, 1).mean_s < play(scene, LongestMatch, 1).mean_s / 2


def test_tenants_find_each_others_prompts_only_within_a_scope():
    class OneScope(Gateway):
        prefix_scopes: ClassVar = {f"t{number}": "staff" for number in range(8)}

    scene = replace(DOCUMENTS, tenants=8, seconds=80)
    assert play(scene, OneScope, 1).cached > 0.8
    assert play(scene, Gateway, 1).cached < 0.5
