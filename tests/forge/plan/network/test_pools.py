"""Load-balancer pools keep their addresses, and no two clusters hold one."""

from dataclasses import replace
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.errors import UsageError
from forge.plan.network.allocate import AllocationRequest, allocate
from forge.plan.network.pools import addresses_of
from forge.plan.values import Allocation

REQUEST = AllocationRequest("lab", "docker", network=True, subnet="10.0.0.0/24")


def after(before, size, clusters="a b", existing="a b", **more):
    names = {"clusters": tuple(clusters.split()), "existing": tuple(existing.split())}
    return allocate(replace(REQUEST, pool_size=size, **names, **more), before, {})


def short(allocation, names="abc"):
    pools = {name: " ".join(allocation.pool_of(name)).replace("10.0.0.", "") for name in names}
    return {name: pool for name, pool in pools.items() if pool}


UP = after(Allocation(), 10)
A, B = "128-137", "138-147"


@pytest.mark.parametrize(
    ("edit", "pools"),
    [
        pytest.param({"size": 10}, {"a": A, "b": B}, id="no edit"),
        pytest.param({"size": 20}, {"a": f"{A} 148-157", "b": f"{B} 158-167"}, id="larger"),
        pytest.param({"size": 4}, {"a": "128-131", "b": "138-141"}, id="smaller"),
        pytest.param({"size": 4, "is_partial": True}, {"a": A, "b": B}, id="smaller, in a partial run"),
        pytest.param({"size": 0}, {"a": A, "b": B}, id="Services outlive their load balancer"),
        pytest.param({"size": 10, "clusters": "c b"}, {"a": A, "b": B, "c": "148-157"}, id="a left the file"),
        pytest.param({"size": 10, "clusters": "c b", "existing": "b"}, {"b": B, "c": A}, id="a was deleted"),
        pytest.param(
            {"size": 4, "clusters": "a b c"}, {"a": "128-131", "b": "138-141", "c": "148-151"},
            id="what a pool gives up is not free in the same run",
        ),
        pytest.param(
            {"size": 10, "clusters": "c a b", "chosen_pools": {"a": "10.0.0.148-10.0.0.150"}},
            {"a": "148-150", "b": B, "c": "151-160"},
            id="a chosen range",
        ),
    ],
)  # fmt: skip
def test_an_edit(edit, pools):
    assert short(after(UP, **edit)) == pools


@pytest.mark.parametrize(
    ("edit", "why"),
    [
        ({"size": 64}, "it needs 54 more, and the pools leave 53 free"),
        ({"size": 10, "chosen_pools": {"a": "10.0.0.130-10.0.0.140"}}, "overlaps the pool of cluster 'b'"),
        ({"size": 10, "chosen_pools": {"a": "10.0.0.100-10.0.0.110"}}, "must lie in 10.0.0.128-10.0.0.254"),
    ],
)
def test_a_pool_without_room_is_refused(edit, why):
    with pytest.raises(UsageError) as raised:
        after(UP, **edit)
    assert why in raised.value.why


def test_only_a_cluster_with_a_load_balancer_has_a_first_range():
    without = after(UP, 0)
    assert without.pools == {}
    assert after(without, 10) == UP


@given(st.lists(st.tuples(st.integers(1, 15), st.sets(st.sampled_from("abcd")), st.booleans()), max_size=8))
def test_no_edits_move_an_address_or_share_one(edits):
    now, existing = Allocation(), set()
    for size, names, is_deleted in edits:
        before, now = now, after(now, size, " ".join(sorted(names)), " ".join(sorted(existing)))
        for name in existing:
            old, new = addresses_of(before.pool_of(name)), addresses_of(now.pool_of(name))
            assert new[: len(old)] == old[: len(new)]
            assert len(new) == (size if name in names else len(old))
        for one, other in combinations(existing | names, 2):
            assert not set(addresses_of(now.pool_of(one))) & set(addresses_of(now.pool_of(other)))
        existing = names if is_deleted else existing | names
