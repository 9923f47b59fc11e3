"""The learned concurrency needs a sustained queue, covers recent peaks, probes upward, changes rarely and expires."""

import random
from itertools import pairwise

import pytest

from grid.scoring.concurrency import MEMORY_S, LearnedConcurrency, learn

FULL = [(4, 1)] * 2


def estimates(scrapes, every_s=15):
    state, seen = LearnedConcurrency(), []
    for number, (running, waiting) in enumerate(scrapes):
        state = learn(state, running, queued=waiting > 0, now=number * every_s)
        seen.append(state.value)
    return seen


@pytest.mark.parametrize(
    ("scrapes", "expected"),
    [
        pytest.param([(3, 0), (9, 0)], [0, 0], id="no queue is no evidence"),
        pytest.param([(0, 5)] * 3, [0] * 3, id="nor is a queue with nothing running"),
        pytest.param([(4, 1), (4, 0)] * 3, [0] * 6, id="nor are short queues"),
        pytest.param([*FULL, (1, 0)], [0, 4, 4], id="a sustained queue shows the limit"),
        pytest.param([(9, 0), *FULL], [0, 0, 9], id="an earlier peak counts"),
        pytest.param([*FULL, (7, 0)], [0, 4, 7], id="it rises without a queue"),
        pytest.param([(97, 1), (99, 1), (256, 1)], [0, 104, 256], id="large counts are rounded up"),
        pytest.param(FULL + [(3, 0)] * 12, [0] + [4] * 12 + [0], id="it expires three minutes after a queue"),
        pytest.param([(9, 1)] + [(4, 1)] * 24, [0] + [9] * 23 + [4], id="an old peak is forgotten"),
        pytest.param(FULL + [(4, 0)] * 2 + FULL, [0, 4, 4, 5, 5, 4], id="a probe that queues is withdrawn"),
    ],
)
def test_estimates(scrapes, expected):
    assert estimates(scrapes) == expected


@pytest.mark.parametrize("every_s", [1, 15, 100])
@pytest.mark.parametrize("seed", range(3))
def test_it_covers_every_recent_count_and_changes_rarely(seed, every_s):
    rng = random.Random(seed)
    scrapes = [(rng.randint(20, 60), rng.randrange(8)) for _ in range(600)]
    seen, window = estimates(scrapes, every_s), int(MEMORY_S // every_s)
    assert any(seen)
    for number, value in enumerate(seen):
        assert not value or value >= max(n for n, _ in scrapes[max(0, number - window) : number + 1])
    assert sum(a != b for a, b in pairwise(seen)) <= 5 + len(seen) * every_s / MEMORY_S


def test_an_estimate_that_is_too_low_rises_under_gateways_that_obey_it():
    state = LearnedConcurrency()
    for now in range(5):
        state = learn(state, 1, queued=True, now=now)
    for now in range(5, 60):
        state = learn(state, min(40, state.value), queued=False, now=now)
    assert state.value >= 40
