"""The learned concurrency covers recent peaks, rises at once, changes rarely and expires."""

import random
from itertools import pairwise

import pytest

from grid.scoring.concurrency import MEMORY_S, LearnedConcurrency, learn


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
        pytest.param([(0, 5)], [0], id="nor is a queue with nothing running"),
        pytest.param([(4, 1), (1, 0)], [4, 4], id="a queue shows the limit"),
        pytest.param([(9, 0), (2, 1)], [0, 9], id="an earlier peak counts"),
        pytest.param([(4, 1), (7, 0)], [4, 7], id="it rises without a queue"),
        pytest.param([(97, 1), (99, 1), (256, 1)], [104, 104, 256], id="large counts are rounded up"),
        pytest.param([(4, 1)] + [(4, 0)] * 12, [4] * 12 + [0], id="it expires three minutes after a queue"),
        pytest.param([(9, 1)] + [(4, 1)] * 24, [9] * 24 + [4], id="an old peak is forgotten"),
    ],
)
def test_estimates(scrapes, expected):
    assert estimates(scrapes) == expected


@pytest.mark.parametrize("every_s", [1, 15, 100])
@pytest.mark.parametrize("seed", range(3))
def test_it_covers_every_recent_count_and_changes_rarely(seed, every_s):
    rng = random.Random(seed)
    scrapes = [(rng.randint(20, 60), rng.randrange(3)) for _ in range(600)]
    seen, window = estimates(scrapes, every_s), int(MEMORY_S // every_s)
    assert any(seen)
    for number, value in enumerate(seen):
        assert not value or value >= max(n for n, _ in scrapes[max(0, number - window) : number + 1])
    assert sum(a != b for a, b in pairwise(seen)) <= 5 + len(seen) * every_s / MEMORY_S
