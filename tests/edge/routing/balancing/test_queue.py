"""Who gets a place in a full queue."""

import random
from collections import Counter
from dataclasses import dataclass

import pytest

from edge.routing.balancing.queue import FairQueue, FlowKey


@dataclass(eq=False)
class Request:
    flow: FlowKey
    arrived_at: float
    deadline: float = 1e9
    candidate_set: str = ""
    is_refused: bool = False

    def leave(self, now, *, claimed):
        self.is_refused = not claimed


def waiting_after(flows, limit):
    queue = FairQueue()
    requests = [Request(flow, now) for now, flow in enumerate(flows)]
    for request in requests:
        request.is_refused = not queue.admit(request.flow, request, limit, request.arrived_at)
    waiting = [request.flow for request in requests if not request.is_refused]
    assert queue.length == len(waiting)
    return waiting


@pytest.mark.parametrize(
    ("arrivals", "waiting"),
    [
        pytest.param("a1 a1 a1 a1 b1", "a1 a1 a1 b1", id="a flood gives way"),
        pytest.param("a1 a2 a3 a4 b1", "a2 a3 a4 b1", id="so does one that is spread over models"),
        pytest.param("a1 a2 b1 b1 a3", "a1 a2 b1 b1", id="a new model takes no place from an equal tenant"),
        pytest.param("a1 a1 a1 a1 a2", "a1 a1 a1 a2", id="a tenant's models share its places"),
        pytest.param("a1 b1 c1 d1 e1", "a1 b1 c1 d1", id="nobody loses their only place"),
    ],
)
def test_the_tenant_with_the_most_requests_gives_way(arrivals, waiting):
    flows = [FlowKey(*word) for word in arrivals.split()]
    assert waiting_after(flows, limit=4) == [FlowKey(*word) for word in waiting.split()]


@pytest.mark.parametrize("seed", range(10))
def test_tenants_that_keep_asking_get_equal_shares_however_many_models_they_use(seed):
    draw = random.Random(seed)
    models = {"a": 1, "b": 3, "c": 40}
    tenants = ["c"] * 20 + draw.choices("abc", [1, 1, 6], k=300)
    flows = [FlowKey(tenant, str(draw.randrange(models[tenant]))) for tenant in tenants]
    assert Counter(flow.tenant for flow in waiting_after(flows, limit=12)) == {"a": 4, "b": 4, "c": 4}
