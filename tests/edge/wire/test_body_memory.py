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
