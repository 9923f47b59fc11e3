"""A soak's faults depend only on its seed, and its memory check tells growth from warm-up and noise."""

import itertools

import pytest

from e2e.runner.scenario import CheckFailed
from e2e.soak import memory, rounds


def plan(seed, count=90):
    return [(r.intent, *(s.title for s in r.steps)) for r in itertools.islice(rounds.rounds(seed), count)]


@pytest.mark.parametrize("seed", range(4))
def test_a_seed_fixes_the_faults_and_spares_one_edge(seed):
    assert plan(seed) == plan(seed) != plan(seed + 1)
    faults = {intent for intent, *_ in plan(seed)}
    assert {fault.split()[0] for fault in faults} == {"kill", "stop", "pause", "partition"}
    assert {f for f in faults if f.endswith(f"edge-{rounds.spared_edge(seed)}")} <= {
        f"pause grid-edge-{rounds.spared_edge(seed)}"
    }


def test_a_soak_ends_with_the_memory_check():
    assert [scenario.name for scenario in rounds.soak(1, 0)] == ["round_001", "memory"]


@pytest.mark.parametrize(
    ("samples", "growth"),
    [
        pytest.param([10, 30, 50, 70] + [80] * 12, 0, id="warm-up"),
        pytest.param([80] * 14 + [200, 80], 0, id="a-spike"),
        pytest.param(list(range(80, 96)), 8, id="a-leak"),
    ],
)
def test_memory_levels(samples, growth):
    early, late = memory.levels(samples)
    assert late - early == growth


def test_too_few_samples_prove_nothing():
    with pytest.raises(CheckFailed, match="has 3 samples"):
        memory.levels([1, 1, 1])
