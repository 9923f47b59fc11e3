"""The whole load policy beside least-connections, on the same seeded traffic in virtual time."""

from collections import Counter

import pytest

from tests.edge.routing.balancing.load_scenes import SLOTS, Grid, LeastConnections, Scene, p95, play

pytestmark = [
    pytest.mark.parametrize("seed", [1, *(pytest.param(n, marks=pytest.mark.slow) for n in (2, 3))]),
    pytest.mark.slow,
]
LOCAL = {"load": (0.2, 0.7), "beside_first": True}


@pytest.mark.long
@pytest.mark.parametrize(
    "scene",
    [Scene(), Scene(slowness=(1, 1, 3)), Scene(declared=True, edges=4), Scene(**LOCAL, declared=True)],
    ids=["equal", "uneven", "four edges", "local"],
)
def test_below_capacity_it_keeps_up_with_least_connections(scene, seed, tmp_path):
    ours, _ = play(scene, Grid, seed, tmp_path)
    theirs, _ = play(scene, LeastConnections, seed, tmp_path)
    assert all(ask.site is not None for ask in ours)
    assert p95(ours) <= 1.25 * p95(theirs) + 0.5


@pytest.mark.long
@pytest.mark.parametrize("declared", [False, True])
def test_calm_traffic_stays_local_and_a_burst_spills(declared, seed, tmp_path):
    asks, _ = play(Scene(**LOCAL, declared=declared), Grid, seed, tmp_path)
    calm = [ask.site for ask in asks if not ask.in_burst]
    assert calm.count(0) >= 0.8 * len(calm)
    assert {ask.site for ask in asks if ask.in_burst} == {0, 1, 2}
    assert p95(asks) <= 3


def test_load_that_no_edge_sent_is_avoided(seed, tmp_path):
    scene = Scene(edges=4, outside=0.8, load=(0.3, 0.58))
    assert (
        p95(play(scene, Grid, seed, tmp_path)[0]) < p95(play(scene, LeastConnections, seed, tmp_path)[0]) / 2
    )


@pytest.mark.parametrize("edges", [1, 2], ids=["one queue", "the small tenant on another edge"])
def test_overload_is_shed_quickly_and_fairly(edges, seed, tmp_path):
    options = {"queue": {"timeout_secs": 6}}
    scene = Scene(load=(0.45, 1.3), declared=True, small_tenant=0.1, edges=edges, options=options)
    asks, servers = play(scene, Grid, seed, tmp_path)
    burst = [ask for ask in asks if ask.in_burst]
    refused = [ask for ask in burst if ask.site is None]
    assert len(burst) - len(refused) >= 0.9 * 60 * scene.capacity
    assert sum(ask.waited_s < 0.1 for ask in refused) >= 0.9 * len(refused) > 0
    assert max(ask.waited_s for ask in asks) < 6.5
    assert sum(ask.tenant == "small" for ask in refused) <= 1
    assert max(server.peak for server in servers) == SLOTS


def test_prefix_affinity_doubles_the_cache_hits_of_two_edges(seed, tmp_path):
    scene = Scene(edges=2, conversations=120, load=(0.5, 0.6), options={"prefix_affinity": True})
    ours, _ = play(scene, Grid, seed, tmp_path)
    theirs, _ = play(scene, LeastConnections, seed, tmp_path)
    assert sum(ask.hit for ask in ours) >= 2 * sum(ask.hit for ask in theirs)
    assert max(Counter(ask.site for ask in ours).values()) <= 1.25 * len(ours) / 3
