"""The gateway pays, waits and gives up only for a true reason, whatever its servers and clients do."""

from collections import Counter

import pytest

from tests.edge.simulation.freezing_world import FreezingWorld
from tests.edge.simulation.full_world import FullWorld
from tests.edge.simulation.world import World, play
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

SITUATIONS = {
    *("busy", "failing", "down", "probe", "paid", "second attempt"),
    *("sent after a reload", "refused after a revocation", "refused at shutdown"),
}
SAMPLES = {World: 14, FreezingWorld: 4, FullWorld: 12}
"""How many of each world's first seeds are played in one test, which also checks what they covered."""


def further_seeds():
    for kind, played in SAMPLES.items():
        yield from ((seed, kind) for seed in some_of(range(played, 300)))


def test_the_promises_hold_in_every_situation(tmp_path_factory):
    seen = Counter()
    for seed in range(SAMPLES[World]):
        rules = play(seed, tmp_path_factory.mktemp("world"))
        assert rules.broken == {}, f"seed {seed}"
        seen += rules.seen
    assert set(seen) >= SITUATIONS


def test_the_promises_hold_while_servers_freeze(tmp_path_factory):
    seen = Counter()
    for seed in range(SAMPLES[FreezingWorld]):
        rules = play(seed, tmp_path_factory.mktemp("world"), FreezingWorld)
        assert rules.broken == {}, f"seed {seed}"
        seen += rules.seen
    assert set(+seen) >= {
        *("down", "paid", "ended at a frozen server", "checks ignored", "budget released"),
        *("busy without a thread", "thawed"),
    }


@pytest.mark.long
def test_the_promises_hold_in_the_full_form(tmp_path_factory):
    seen = Counter()
    for seed in range(SAMPLES[FullWorld]):
        rules = play(seed, tmp_path_factory.mktemp("world"), FullWorld)
        assert rules.broken == {}, f"seed {seed}"
        seen += rules.seen
    assert set(seen) >= {"failing", "down", "probe", "paid", "refused by its own circuit"}


@pytest.mark.long
@pytest.mark.parametrize(("seed", "kind"), list(further_seeds()))
def test_the_promises_hold_for_many_seeds(seed, kind, tmp_path):
    assert play(seed, tmp_path, kind).broken == {}


def test_a_server_that_was_down_and_answers_a_probe_costs_no_money(tmp_path):
    """In this seed its first request after the outage times out, so only the probe shows that it is back."""
    assert play(280, tmp_path).broken == {}
