"""Who still gets room for a body while others fill the memory."""

import pytest

from edge.wire.body_memory import BodyMemory

MIB = 1 << 20


def filled(tenants, size, limit=200 * MIB):
    memory = BodyMemory()
    memory.limit = limit
    for tenant in tenants:
        while memory.has_room(size, 0, tenant):
            memory.add(size, tenant)
    return memory


@pytest.mark.parametrize("limit", [60 * MIB, 200 * MIB])
@pytest.mark.parametrize("size", [20_000, 300_000, 4 * MIB, 40 * MIB])
@pytest.mark.parametrize("tenant", ["alice", None])
def test_one_tenant_may_use_most_of_it_and_still_send_small_requests(tenant, size, limit):
    memory = filled([tenant], size, limit)
    assert limit / 2 < memory.held < limit
    assert memory.has_room(1000, 0, tenant)


@pytest.mark.parametrize(
    ("batches", "size", "bobs", "is_served"),
    [
        ("a", 20_000, 30 * MIB, True),
        ("a", 300_000, 40 * MIB, True),
        ("a", 40 * MIB, 40 * MIB, True),
        ("ab", 300_000, 4 * MIB, True),
        ("abcdefg", 40 * MIB, MIB, True),
        ("abcdefg", 40 * MIB, 40 * MIB, False),
    ],
)
def test_a_tenant_with_few_requests(batches, size, bobs, is_served):
    assert filled(batches, size).has_room(bobs, 0, "bob") is is_served


def test_released_bytes_return_to_the_tenant_and_counted_ones_do_not_count_twice():
    memory = filled(["alice"], MIB)
    assert memory.has_room(MIB, MIB, "alice")
    memory.add(-MIB, "alice")
    assert memory.has_room(MIB, 0, "alice")


@pytest.mark.parametrize(
    ("tenant", "own", "others", "largest"),
    [
        pytest.param(None, 0, 0, 850_000, id="without tenants, 15% stay free"),
        pytest.param(None, 0, 991_000, 1000, id="or room for eight more"),
        pytest.param("alice", 0, 0, 990_000, id="a tenant's first body leaves 1%"),
        pytest.param("alice", 10_000, 0, 980_000, id="so does one beside 1% of its own"),
        pytest.param("alice", 10_001, 0, 749_999, id="with more, it gets 95% of four fifths"),
        pytest.param("alice", 100_000, 500_000, 280_000, id="of what the others leave"),
    ],
)
def test_the_largest_body_in_a_million_bytes(tenant, own, others, largest):
    memory = filled([], 0, 1_000_000)
    memory.add(others, "bob")
    memory.add(own + 500, tenant)
    assert [memory.has_room(size, 500, tenant) for size in (largest, largest + 1)] == [True, False]


def test_the_default_is_200_mib():
    assert BodyMemory().limit == 200 * MIB
