"""The gateway pays, waits and gives up only for a true reason, whatever its servers and clients do."""

from collections import Counter

import pytest

from tests.edge.simulation.world import play

SITUATIONS = {
    *("busy", "failing", "down", "probe", "paid", "second attempt"),
    *("sent after a reload", "refused after a revocation", "refused at shutdown"),
}


def test_the_promises_hold_in_every_situation(tmp_path_factory):
    seen = Counter()
    for seed in range(12):
        rules = play(seed, tmp_path_factory.mktemp("world"))
        assert rules.broken == {}, f"seed {seed}"
        seen += rules.seen
    assert set(seen) >= SITUATIONS


@pytest.mark.long
@pytest.mark.parametrize("seed", range(12, 300))
def test_the_promises_hold_for_many_seeds(seed, tmp_path):
    assert play(seed, tmp_path).broken == {}
