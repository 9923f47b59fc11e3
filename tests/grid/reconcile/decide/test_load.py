"""Load moves traffic between providers, and never takes a model away."""

from dataclasses import replace

import pytest

from grid.contract.overlay import Admission
from grid.contract.topology import parse_topology
from grid.crd.network import read_network
from grid.mesh.model import Drain
from grid.reconcile.observed_state import MetricsSample
from grid.scoring.explain import explain
from grid.scoring.health import HealthState, ProviderPhase
from grid.scoring.rank import RankingPolicy
from grid.scoring.signals import BackendKind, Signals
from tests.grid.kit.gossiped_providers import announce
from tests.grid.kit.observed_states import IDLE, NOW, capacity, lab, settle, with_provider
from tests.grid.kit.resources import gateway, network, provider

pytestmark = pytest.mark.slow

EAST, WEST = "provider-east", "provider-west"
FULL, SWAMPED = {"signals": Signals(0.0, 0.95)}, {"signals": Signals(0.69, 0.3), "waiting": 500}
DOWN = {"phase": ProviderPhase.UNAVAILABLE}


class Operator:
    def __init__(self, **spec):
        networks = (read_network(network("production", gateway(), **spec)),)
        self.world, self.memory, self.now = lab(networks=networks), None, NOW
        self.run(45 if "failbackRamp" in spec else 11, {}, {})

    def run(self, seconds, east, west=None, twin=None):
        """Reconcile once a second with these changes to the reports, and return the candidates by site."""
        for _ in range(seconds):
            self.now += 1
            sample = {"at": self.now, "reading": int(self.now)}
            given = ((EAST, "sim-a", east), (WEST, "sim-a", west), (EAST, "sim-b", twin))
            reports = [capacity(at, name, **sample | more) for at, name, more in given if more is not None]
            self.world, decision = settle(replace(self.world, capacities=reports), self.memory, self.now)
            self.memory = decision.memory
        return {each.site: each for each in self.world.stored[0].overlay.candidates}

    def states(self, *arguments):
        names = {Admission.NEW_AND_EXISTING: "open", Admission.EXISTING_ONLY: "closed"}
        found = self.run(*arguments)
        return [
            ("overflow" if each.overflow else names[each.admission]) if each else None
            for each in map(found.get, (EAST, WEST))
        ]

    def explained(self):
        (cached,) = next(iter(self.memory.overlays.values())).cache.rankings.values()
        return "\n".join(explain(cached.ranking, RankingPolicy()))


@pytest.mark.parametrize(
    ("east", "west", "expected"),
    [
        pytest.param(FULL, {}, ["overflow", "open"], id="another is open"),
        pytest.param(FULL, FULL, ["open", "open"], id="all are busy"),
        pytest.param(FULL, DOWN, ["open", None], id="the other is down"),
        pytest.param(FULL, {"access": (("team", "a"),)}, ["open", None], id="the other is forbidden"),
        pytest.param(FULL, {"models": ("other",)}, ["open", "open"], id="the other serves another model"),
        pytest.param(FULL, FULL | {"drain": Drain.EXISTING_ONLY}, ["open", "closed"], id="a drain stays"),
        pytest.param(
            FULL, FULL | {"phase": ProviderPhase.DEGRADED}, ["open", "closed"], id="so does illness"
        ),
        pytest.param(FULL, FULL | {"age_s": 40.0}, ["open", "closed"], id="and staleness"),
        pytest.param(FULL, {"signals": Signals()}, ["open", "closed"], id="and missing metrics"),
        pytest.param(FULL | {"access": (("team", "a"),)}, DOWN, [None, None], id="and a hard constraint"),
    ],
)
def test_load_never_closes_the_last_healthy_provider(east, west, expected):
    assert Operator().states(3, east, west) == expected


@pytest.mark.parametrize(
    ("east", "west", "expected"),
    [
        pytest.param({}, DOWN, ["open", None], id="in the hold-down"),
        pytest.param({"age_s": 40.0}, DOWN, ["open", None], id="late metrics"),
        pytest.param({"age_s": 4000.0}, DOWN, ["open", None], id="very late metrics"),
        pytest.param({"reading": None}, DOWN, ["open", None], id="no metrics"),
        pytest.param({"age_s": 40.0}, {}, ["closed", "open"], id="another is open"),
        pytest.param({"drain": Drain.EXISTING_ONLY}, DOWN, ["closed", None], id="a drain stays"),
        pytest.param({"phase": ProviderPhase.DEGRADED}, DOWN, ["closed", None], id="so does illness"),
        pytest.param({"access": (("team", "a"),)}, DOWN, [None, None], id="and a hard constraint"),
    ],
)
def test_a_network_can_resort_to_any_healthy_provider(east, west, expected):
    operator = Operator(admissionPolicy={"lastResort": "healthy"})
    operator.run(2, DOWN, {})
    assert operator.states(3, east, west) == expected


def test_a_provider_that_returns_busy_opens_after_the_hold_down():
    operator = Operator()
    operator.run(2, DOWN)
    assert operator.states(30, FULL) == ["closed", None]
    assert operator.states(1, FULL) == ["open", None]
    assert "open because no other provider is" in operator.explained()


def test_a_provider_whose_metrics_return_busy_is_overloaded():
    operator = Operator()
    assert operator.states(3, {"signals": Signals()}) == ["closed", None]
    assert operator.states(1, FULL) == ["open", None]


def test_a_last_provider_does_not_ramp_and_yields_to_a_recovered_one():
    operator = Operator(failbackRamp="30s")
    assert [each.ramp_percent for each in operator.run(3, FULL, FULL).values()] == [100, 100]
    assert operator.states(31, {}, FULL) == ["open", "overflow"]
    assert operator.run(1, {}, FULL)[EAST].ramp_percent == 10


@pytest.mark.parametrize("west", [{}, FULL], ids=["one is busy", "both are"])
def test_a_new_leader_changes_no_overlay(west):
    operator, east = Operator(), FULL | {"waiting": 500}
    before = operator.run(15, east, west)
    assert before[EAST].load_percent == 10
    operator.memory = None
    assert all(operator.run(1, east, west) == before for _ in range(15))


def test_retained_candidates_keep_their_fields():
    operator = Operator()
    before = operator.run(15, FULL | {"waiting": 500, "learned_concurrency": 4}, {"max_concurrency": 8})
    assert "10% of its weight; learned concurrency 4; takes overflow" in operator.explained()
    assert "max concurrency 8" in operator.explained()
    restarted = replace(operator.world, capacities=(), members={}, settled=False, started_at=operator.now)
    after = settle(restarted, now=operator.now)[0].stored[0].overlay.candidates
    assert after == tuple(before.values())


@pytest.mark.parametrize(
    ("west", "spec", "expected"),
    [
        pytest.param({}, {}, 10, id="beside an idle one"),
        pytest.param(SWAMPED, {}, 100, id="beside an equally busy one"),
        pytest.param(DOWN, {}, 100, id="alone"),
        pytest.param({"models": ("other",)}, {}, 100, id="beside another model"),
        pytest.param({}, {"scoringPolicy": {"strategy": "noMetrics"}}, 100, id="with noMetrics"),
    ],
)
def test_the_weight_of_a_swamped_provider(west, spec, expected):
    operator = Operator(**spec)
    assert operator.run(1, SWAMPED, west)[EAST].load_percent == expected
    assert operator.run(75, {}, west)[EAST].load_percent == 100


def test_one_sample_counts_once():
    assert Operator().run(15, {"waiting": 12, "reading": 1}, {})[EAST].load_percent == 100


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param({}, {}, (True, 1), id="the first by name"),
        pytest.param(FULL, {}, (True, 2), id="the open one"),
        pytest.param({"drain": Drain.EXISTING_ONLY}, FULL, (True, 2), id="a busy one before a drained one"),
    ],
)
def test_a_shared_candidate_describes_the_provider_in_use(first, second, expected):
    operator = Operator()
    operator.run(15, {}, None, {})
    found = operator.run(3, first | {"max_concurrency": 1}, None, second | {"max_concurrency": 2})[EAST]
    assert (found.admission is Admission.NEW_AND_EXISTING, found.max_concurrency) == expected


def own_site(signals, *providers):
    spec = {"providerGateway": {"name": "gw", "namespace": "grid-system"}}
    names = [each["metadata"]["name"] for each in providers]
    world = lab(
        capacity(WEST, **DOWN),
        spec=spec,
        site=EAST,
        readings=dict.fromkeys(names, MetricsSample(1, NOW, signals, 2, 4, 4)),
        health=dict.fromkeys(names, HealthState(ProviderPhase.AVAILABLE, NOW)),
    )
    return settle(with_provider(world, *providers))[0]


def test_a_provider_gateway_prefers_a_busy_provider_to_a_draining_one():
    shared = {"metricsConfig": {}, "routingClusterRef": f"gateway-{EAST}"}
    draining = provider("a", **shared, trafficPolicy={"drain": "existingOnly"})
    world = own_site(FULL["signals"], draining, provider("b", **shared))
    (topology,) = world.topologies.values()
    assert [each.cluster for each in parse_topology(topology.data["topology.json"].encode()).routes] == [
        "backend-b"
    ]
    assert world.stored[0].overlay.candidates[0].admission is Admission.NEW_AND_EXISTING


@pytest.mark.parametrize(("spec", "expected"), [({}, (0, 4)), ({"maxConcurrency": 8}, (8, 0))])
def test_a_declared_concurrency_replaces_the_learned_one(spec, expected):
    (found,) = own_site(IDLE, provider(metricsConfig={}, **spec)).stored[0].overlay.candidates
    assert (found.max_concurrency, found.learned_concurrency) == expected


def test_max_concurrency_reaches_another_site():
    assert announce(maxConcurrency=8)[2].stored[0].overlay.candidates[0].max_concurrency == 8


API = {"category": BackendKind.API_PROVIDER, "measured": False, "reading": None}


@pytest.mark.parametrize(
    ("east", "expected"),
    [
        pytest.param({}, "open", id="in the hold-down"),
        pytest.param({"reading": None}, "open", id="no metrics"),
        pytest.param({"age_s": 40.0}, "open", id="late metrics"),
        pytest.param({"drain": Drain.EXISTING_ONLY}, "closed", id="a drain stays"),
        pytest.param({"phase": ProviderPhase.DEGRADED}, "closed", id="so does illness"),
    ],
)
def test_a_paid_api_keeps_no_healthy_server_closed(east, expected):
    operator = Operator(admissionPolicy={"lastResort": "healthy"})
    operator.run(2, DOWN, API)
    assert operator.states(3, east, API) == [expected, "open"]
    assert operator.run(1, east, API)[EAST].fresh


def test_the_edge_decides_whether_an_overloaded_server_spills_to_a_paid_api():
    assert Operator(admissionPolicy={"lastResort": "healthy"}).states(3, FULL, API) == ["overflow", "open"]
