"""The SWIM scaling formulas at small group sizes."""

import pytest

from grid.swim.tuning import (
    DEFAULT,
    INDIRECT_PROBE_LOSS,
    LAB,
    dissemination_rounds,
    exchange_interval,
    indirect_probes,
    own_budget,
    retransmit_budget,
    suspicion_timeout,
    tuned,
)
from tests.grid.swim.bounds import detection_bound

TUNING = tuned(1.0, 5.0)


@pytest.mark.parametrize(
    ("members", "seconds"),
    [
        pytest.param(1, 5.0, id="alone: the floor"),
        pytest.param(3, 5.0, id="a small grid: the floor"),
        pytest.param(128, 10.5, id="1.5 x 7 rounds"),
        pytest.param(1024, 15.0, id="1.5 x 10 rounds"),
    ],
)
def test_suspicion_timeout(members: int, seconds: float) -> None:
    assert suspicion_timeout(members, TUNING) == pytest.approx(seconds)


@pytest.mark.parametrize(("members", "times"), [(1, 2), (9, 4), (10, 5), (99, 8), (128, 9), (1024, 13)])
def test_retransmit_limit(members: int, times: int) -> None:
    assert retransmit_budget(members, TUNING) == times


@pytest.mark.parametrize(("members", "times"), [(1, 2), (3, 3), (6, 5), (9, 8), (20, 8), (1024, 13)])
def test_retransmit_limit_for_local_updates(members: int, times: int) -> None:
    assert own_budget(members, TUNING) == times


@pytest.mark.parametrize(
    ("members", "seconds"), [(0, 30.0), (3, 30.0), (32, 30.0), (33, 60.0), (1024, 180.0)]
)
def test_push_pull_interval_while_updates_are_pending(members: int, seconds: float) -> None:
    assert exchange_interval(members, TUNING) == pytest.approx(seconds)


@pytest.mark.parametrize(("members", "asked"), [(1, 3), (32, 3), (33, 4), (172, 4), (173, 5), (1024, 6)])
def test_indirect_probe_count(members: int, asked: int) -> None:
    assert indirect_probes(members, TUNING) == asked


def test_false_suspicions_do_not_grow_with_grid_size() -> None:
    """Count false suspicions per round at 5% loss: the direct probe and all indirect probes fail."""
    direct = 1 - 0.95**2

    def mistakes(members: int) -> float:
        return members * direct * INDIRECT_PROBE_LOSS ** indirect_probes(members, TUNING)

    assert max(mistakes(n) for n in range(2, 1025)) <= mistakes(32) < 0.02


def test_the_bounds_grow_with_the_logarithm() -> None:
    assert [dissemination_rounds(n) for n in (2, 16, 1024)] == [4.5, 9.0, 18.0]
    bounds = [detection_bound(n, TUNING) for n in (8, 64, 512)]
    assert bounds == pytest.approx([11 + 15 + 5, 11 + 24 + 9, 11 + 33 + 13.5])


def test_a_lab_of_three_declares_a_death_within_seconds() -> None:
    assert suspicion_timeout(3, LAB) == 1.5
    assert LAB.probe_interval_s == 0.3
    assert (DEFAULT.probe_interval_s, DEFAULT.suspicion_s) == (5.0, 10.0)


def test_values_that_would_cause_a_busy_loop_are_clamped() -> None:
    assert tuned(0.0, 1.0).probe_interval_s == 0.05
    assert [tuned(1.0, 1.0, n).gossip_fanout for n in (0, 3, 99)] == [1, 3, 16]


def test_indirect_probes_have_the_greater_part_of_a_round() -> None:
    assert TUNING.probe_timeout_s < TUNING.probe_interval_s / 2
