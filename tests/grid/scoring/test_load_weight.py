"""Only a gross difference in load lowers a weight, and it returns in steps."""

import random

import pytest

from grid.scoring.load_weight import LoadWeight, backlog, weigh
from grid.scoring.signals import PRESETS, Signals


def percentages(backlogs, least=0, running=4, start=100, every_s=15):
    state, seen = LoadWeight(start), []
    for number, own in enumerate(backlogs):
        state = weigh(state, own, min(own, least), running, number * every_s)
        seen.append(state.percent)
    return seen


@pytest.mark.parametrize(
    ("backlogs", "setting", "expected"),
    [
        pytest.param([3, 5, 4, 5], {}, [100] * 4, id="a few waiting"),
        pytest.param([0, 25, 0, 25], {}, [100] * 4, id="single bursts"),
        pytest.param([500], {}, [10], id="swamped"),
        pytest.param([500], {"running": 256}, [10], id="a large server, swamped"),
        pytest.param([10, 10], {}, [100, 10], id="a standing queue"),
        pytest.param([7, 7, 7], {}, [100, 50, 50], id="a short standing queue"),
        pytest.param([20, 20], {"running": 256}, [100, 100], id="a large server has larger bursts"),
        pytest.param([500, 500], {"least": 300}, [100, 100], id="its equals are as busy"),
        pytest.param([0] * 7, {"start": 10}, [10, 10, 25, 25, 50, 50, 100], id="recovery"),
        pytest.param([0, 5, 0, 5, 0], {"start": 10}, [10] * 5, id="recovery needs lasting calm"),
        pytest.param([0] * 3, {"start": 33}, [33, 33, 50], id="a stored value between steps"),
    ],
)
def test_percentages(backlogs, setting, expected):
    assert percentages(backlogs, **setting) == expected


@pytest.mark.parametrize("every_s", [1, 15])
def test_noise_around_a_standing_queue_changes_nothing(every_s):
    rng = random.Random(every_s)
    assert set(percentages([rng.randint(2, 30) for _ in range(200)], every_s=every_s)[5:]) == {10}


@pytest.mark.parametrize(
    ("preset", "signals", "waiting", "expected"),
    [
        pytest.param("combined", Signals(0.2, 1.0, 0.0, 9000.0), 3, 3, id="only the queue counts"),
        pytest.param("combined", Signals(0.2), None, 2, id="a ratio stands in for the count"),
        pytest.param("combined", Signals(kv_cache=0.85), None, 0, id="a well-used cache"),
        pytest.param("combined", Signals(kv_cache=1.0), None, 15, id="a full cache stands in for a queue"),
        pytest.param("queueDepth", Signals(kv_cache=1.0), None, 0, id="queueDepth ignores the cache"),
        pytest.param("kvCachePressure", Signals(0.7, 0.1), 500, 0, id="kvCachePressure ignores the queue"),
        pytest.param("noMetrics", Signals(1.0, 1.0), 500, 0, id="noMetrics ignores both"),
    ],
)
def test_backlog(preset, signals, waiting, expected):
    assert backlog(signals, waiting, PRESETS[preset]) == pytest.approx(expected)
