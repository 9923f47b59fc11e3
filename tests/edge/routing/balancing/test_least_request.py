import json
import random
from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.routing.balancing.load import ActiveAttempt, Load
from edge.routing.balancing.load_view import LoadView
from edge.routing.decision import Reason
from edge.routing.prompts.prefix import read_prompt
from edge.routing.prompts.prefix_index import PrefixIndex
from edge.routing.prompts.prompt_estimate import PrefixEstimate
from edge.routing.select import RouteQuery, SelectionPolicy, Spread, select
from edge.routing.sessions.affinity import AffinitySecret
from grid.contract.overlay import Admission, Tier
from tests.edge.kit.routing import KIND, MODEL, SITES, candidate, snapshot

POLICY = SelectionPolicy(spread=Spread.LEAST_REQUEST)
FAR = {"tier": Tier.CROSS_REGION}
API = {"tier": Tier.UNKNOWN, "external": True}
ONE = {"max_concurrency": 1}
LOAD_CLOSED = {"admission": Admission.EXISTING_ONLY, "overflow": True}


class World:
    """Candidates in rank order. `busy` is the requests in flight at one."""

    def __init__(self, *described):
        self.load, self.now, self.chance = Load(), 0.0, random.Random(1)
        self.listed = []
        for rank, changes in enumerate(map(dict, described)):
            busy = changes.pop("busy", 0)
            self.listed.append(replace(candidate(SITES[rank], rank), **{"external": False} | changes))
            for _ in range(busy):
                self.send(rank, stream=False)

    def send(self, rank, *, stream=True):
        return ActiveAttempt(self.load, self.load.backend(self.listed[rank].cluster), self.now, stream)

    def choose(self, policy=POLICY, tried=(), prefix=None, **session):
        view = LoadView(self.load, frozenset(), self.now, (), self.chance.random)
        query = RouteQuery(
            KIND, MODEL, tried=tried, turn=self.chance.getrandbits(30), load=view, prefix=prefix
        )
        found = select(snapshot(*self.listed), query, policy, **session)
        return found.candidate and found.candidate.rank, found.reason


@pytest.mark.parametrize(
    ("described", "expected"),
    [
        ([{"busy": 2}, {"busy": 1}, FAR], (1, Reason.SPREAD)),
        ([{"busy": 5, "weight": 3}, {"busy": 2}], (0, Reason.SPREAD)),
        ([{"load_percent": 25}, {"busy": 2}], (1, Reason.SPREAD)),
        ([{"busy": 99}, FAR], (0, Reason.SPREAD)),
        ([{"busy": 1, **ONE}, FAR], (1, Reason.SPILL)),
        ([{"busy": 1, "learned_concurrency": 1}, FAR], (1, Reason.SPILL)),
        ([{"load_percent": 10}, FAR], (1, Reason.SPILL)),
        ([{"busy": 1, "learned_concurrency": 1}], (0, Reason.CROWDED)),
        ([{"busy": 1, **ONE}, LOAD_CLOSED], (1, Reason.SPILL)),
        ([{"busy": 1}, LOAD_CLOSED], (0, Reason.SPREAD)),
        ([{"busy": 2}, LOAD_CLOSED], (1, Reason.SPREAD)),
        ([{"busy": 9}, {**LOAD_CLOSED, "load_percent": 10}], (0, Reason.SPREAD)),
        ([{"busy": 99}, {**LOAD_CLOSED, **FAR}], (0, Reason.SPREAD)),
        ([{"busy": 1, **ONE}, FAR, LOAD_CLOSED], (1, Reason.SPILL)),
        ([{"busy": 1, **ONE}, {"admission": Admission.EXISTING_ONLY}], (None, Reason.FULL)),
        ([{"busy": 1, **ONE}, {"fresh": False}], (None, Reason.FULL)),
        ([{"busy": 1, **ONE}, API], (None, Reason.FULL)),
        ([{"busy": 1, **ONE}, {"external": None}], (None, Reason.FULL)),
        ([API, LOAD_CLOSED], (1, Reason.SPREAD)),
        ([API, {"admission": Admission.NONE}], (0, Reason.SPREAD)),
        ([API, FAR], (0, Reason.SPREAD)),
        ([{"busy": 1, **ONE}, {**FAR, "ramp_percent": 1}], (1, Reason.SPILL)),
        ([{"ramp_percent": 1}, {"busy": 1, **ONE}], (0, Reason.SPILL)),
        ([{"admission": Admission.NONE}], (None, Reason.CLOSED)),
    ],
)
def test_the_choice(described, expected):
    assert World(*described).choose() == expected


def test_spilling_outside_the_grid_is_opt_in():
    world = World({"busy": 1, **ONE}, API)
    assert world.choose(replace(POLICY, spills_outside=True)) == (1, Reason.SPILL)


def test_idle_candidates_share_by_weight():
    world = World({"weight": 3}, {})
    assert 700 < Counter(world.choose()[0] for _ in range(1000))[0] < 800


def test_a_new_session_avoids_a_much_busier_candidate_and_a_bound_one_stays():
    calm, loaded = World({"busy": 3}, {}), World({"busy": 9}, {})
    keys = [bytes([n]) * 32 for n in range(40)]
    assert {calm.choose(key=key)[0] for key in keys} == {0, 1}
    assert {loaded.choose(key=key)[0] for key in keys} == {1}
    assert loaded.choose(key=keys[0], bound=loaded.listed[0].stable_id) == (0, Reason.BOUND)
    full = World({"busy": 1, **ONE}, {})
    assert full.choose(key=keys[0], bound=full.listed[0].stable_id) == (None, Reason.FULL)


def test_a_prefix_stays_on_a_provider_that_load_closed_and_a_new_session_does_not():
    calm, closed = World({}, {}), World({}, LOAD_CLOSED)
    keys = [bytes([n]) * 32 for n in range(40)]
    assert [closed.choose(prefix=key) for key in keys] == [calm.choose(prefix=key) for key in keys]
    assert {closed.choose(key=key)[0] for key in keys} == {0}


@pytest.mark.parametrize("scope", "abcdef")
def test_a_short_conversation_stays_while_its_system_prompt_becomes_popular(scope):
    world, index = World({}, {}, {}, {}), PrefixIndex()

    def server_of(topic, turn):
        messages = [{"role": "user", "content": f"part {at} of topic {topic}"} for at in range(2 * turn + 1)]
        body = json.dumps({"system": "You write code.", "messages": messages}).encode()
        prompt = read_prompt(AffinitySecret(b"secret"), scope, MODEL, body)
        estimate = PrefixEstimate(prompt, index, MODEL, 4, ())
        view = LoadView(world.load, frozenset(), 0.0, (), world.chance.random, (), estimate)
        query = RouteQuery(KIND, MODEL, load=view, prefix=estimate.home_key)
        cluster = select(snapshot(*world.listed), query, POLICY).candidate.cluster
        estimate.send_to(cluster)
        return cluster

    servers = [{server_of(topic, turn) for turn in range(3)} for topic in range(20)]
    assert [len(used) for used in servers] == [1] * 20
    assert len(set.union(*servers)) > 1


def test_a_stream_without_a_first_token_diverts_others_until_one_overtakes_it():
    world = World({}, FAR)
    world.send(0)
    world.now = 0.4
    later = world.send(0)
    assert world.choose()[0] == 0
    world.now = 0.6
    assert world.choose()[0] == 1
    later.answered(world.now)
    assert world.choose()[0] == 0


def test_a_backend_whose_first_tokens_are_always_slow_is_not_backed_up():
    world = World({}, FAR)
    first = world.send(0)
    world.now = 3.0
    first.answered(world.now)
    world.send(0)
    world.now = 8.0
    assert world.choose()[0] == 0
    world.now = 9.1
    assert world.choose()[0] == 1


@pytest.mark.slow
@given(
    st.lists(
        st.fixed_dictionaries(
            {
                "busy": st.integers(0, 3),
                "tier": st.sampled_from(Tier),
                "admission": st.sampled_from(Admission),
                "overflow": st.booleans(),
                "max_concurrency": st.integers(0, 3),
                "learned_concurrency": st.integers(0, 3),
                "load_percent": st.sampled_from([10, 100]),
                "ramp_percent": st.sampled_from([10, 100]),
            }
        ),
        min_size=1,
        max_size=6,
    ),
    st.frozensets(st.sampled_from(SITES)),
    st.integers(0, 5),
)
def test_a_request_is_placed_exactly_when_a_permitted_candidate_is_not_full(described, sites, tried):
    world = World(*described)
    able = [
        rank
        for rank, each in enumerate(described)
        if SITES[rank] in sites
        and rank != tried
        and each["admission"] is not Admission.NONE
        and (each["admission"] is Admission.NEW_AND_EXISTING or each["overflow"])
        and not 0 < each["max_concurrency"] <= each["busy"]
    ]
    failed = [each.stable_id for each in world.listed if each.rank == tried]
    chosen, _ = world.choose(replace(POLICY, sites=sites), failed)
    assert chosen in (able or [None])


@pytest.mark.parametrize(("first_stream_s", "expected"), [(2.0, 0), (6.0, 1)])
def test_a_tie_goes_to_the_server_whose_work_ends_first(first_stream_s, expected):
    world = World({}, {})
    for rank, stream_s in enumerate([first_stream_s, 2.0]):
        attempt = world.send(rank)
        attempt.answered(world.now)
        world.now += stream_s
        attempt.end(world.now)
    for rank in (0, 1):
        world.send(rank).answered(world.now)
        world.now += 1
    assert world.choose() == (expected, Reason.SPREAD)
