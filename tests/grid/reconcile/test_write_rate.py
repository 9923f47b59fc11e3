"""Changing metrics cause few API writes, and delay nothing else."""

import random
from dataclasses import replace

import pytest

from grid.crd.network import read_network
from grid.mesh.model import Drain
from grid.overlay.render import PACE_S
from grid.reconcile.actions import WriteOverlay
from grid.reconcile.observed_state import MetricsSample
from grid.scoring.health import HealthState, ProviderPhase
from grid.scoring.signals import Signals
from tests.grid.kit.observed_states import NOW, capacity, lab, settle, with_provider
from tests.grid.kit.resources import gateway, network, provider

pytestmark = pytest.mark.slow

EAST, WEST = "provider-east", "provider-west"
# Each of two gateway pods is annotated up to three times for an overlay.
POD_WRITES = 6


@pytest.mark.long
@pytest.mark.parametrize("most_waiting", [3, 12])
def test_ten_noisy_providers_cause_at_most_100_writes_a_minute(most_waiting):
    rng, names = random.Random(1), [f"p{number}" for number in range(10)]
    world = lab(
        site=EAST,
        networks=(read_network(network("production", gateway())),),
        health=dict.fromkeys(names, HealthState(ProviderPhase.AVAILABLE, NOW)),
    )
    offered = [provider(n, f"m{i % 2}", metricsConfig={}, routingClusterRef=n) for i, n in enumerate(names)]
    world, memory, writes = replace(with_provider(world, *offered), capacities=()), None, 0
    for tick in range(140):  # two reconciles a second, and a scrape of each provider every second
        now, readings = NOW + tick / 2, dict(world.readings)
        for name in names[tick % 2 :: 2]:
            waiting = rng.randint(0, most_waiting)
            signals = Signals(0.7 * waiting / (waiting + 8), rng.uniform(0.2, 0.7))
            readings[name] = MetricsSample(tick, now, signals, waiting, 4, 4)
        world, decision = settle(replace(world, readings=readings), memory, now)
        memory = decision.memory
        if tick >= 20:
            writes += sum(1 + POD_WRITES * isinstance(each, WriteOverlay) for each in decision.actions)
    assert 0 < writes <= 100


def after_a_revision(seconds, spec=None, **east):
    """Return the revision and first site, *seconds* after the first overlay, once east's report has changed."""
    policy = {"routingPolicy": "scoreFirst"}
    world, first = settle(lab(spec=policy))
    networks = lab(spec=policy | (spec or {})).networks
    changed = replace(
        world, capacities=(capacity(EAST, reading=2, **east), capacity(WEST)), networks=networks
    )
    overlay = settle(changed, first.memory, NOW + seconds)[1].outcomes["production"][0].rendered.overlay
    return overlay.revision, overlay.candidates[0].site


def test_a_new_order_waits_for_its_turn():
    busier = Signals(0.5, 0.7)
    assert after_a_revision(PACE_S - 1, signals=busier) == (1, EAST)
    assert after_a_revision(PACE_S, signals=busier) == (2, WEST)
    assert after_a_revision(1, {"scoringPolicy": {"deadBand": 0.1}}, signals=busier) == (2, WEST)


@pytest.mark.parametrize(
    "change",
    [
        {"phase": ProviderPhase.UNAVAILABLE},
        {"phase": ProviderPhase.DEGRADED},
        {"drain": Drain.EXISTING_ONLY},
        {"age_s": 60.0},
        {"weight": 2},
        {"max_concurrency": 2},
        {"waiting": 500},
        {"spec": {"gridId": "other"}},
    ],
    ids=str,
)
def test_other_changes_do_not_wait(change):
    assert after_a_revision(0.1, **change)[0] == 2
