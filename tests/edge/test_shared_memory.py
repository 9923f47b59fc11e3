"""Shared tables and the token buckets on them. One process plays each worker in turn."""

import math
import os
import random
from collections.abc import Iterator

import pytest

from edge.filters.token_bucket import SharedTokenBuckets, TokenBuckets
from edge.shared_memory import SharedMemory


@pytest.fixture
def memory() -> Iterator[SharedMemory]:
    made = SharedMemory(3)
    yield made
    os.close(made.fd)


@pytest.mark.parametrize(("rate", "burst"), [(0.5, 1), (4, 10), (1024, 1024)])
def test_three_workers_decide_as_one_bucket_would(memory: SharedMemory, rate: float, burst: int) -> None:
    shared, alone = SharedTokenBuckets(memory.table("t", 10), burst), TokenBuckets()
    chance, now, outcomes = random.Random(burst), 3e6, set()
    for _ in range(8000):
        memory.worker, key = chance.randrange(3), chance.choice("ab")
        now += chance.choice((0, 0, 0, 0.5)) / rate
        expected = alone.take(key, rate, burst, 10, now)
        assert shared.take(key, rate, burst, 10, now) == pytest.approx(expected)
        assert shared.is_empty(key, rate, now) == alone.is_empty(key, rate, now)
        assert int(shared.level(key, rate, burst, now)) == int(alone.level(key, rate, burst, now))
        outcomes.add(expected >= 0)
    assert outcomes == {True, False}


def test_a_full_table_refuses_new_keys_and_reuses_only_refilled_buckets(memory: SharedMemory) -> None:
    buckets = SharedTokenBuckets(memory.table("t", 500), 1)
    memory.worker = 0
    left = [buckets.take(f"old {n}", 1, 1, 500, 100.0) for n in range(2000)]
    assert set(left[:500]) == {0}
    assert -math.inf in left
    assert all(buckets.take(f"old {n}", 1, 1, 500, 100.5) < 0 for n in range(2000))
    assert all(buckets.take(f"new {n}", 1, 1, 500, 102.0) == 0 for n in range(500))


def test_a_dead_worker_loses_what_it_held_and_nothing_else(memory: SharedMemory) -> None:
    tables = memory.table("open", 5, held=True), memory.table("used", 5)
    for memory.worker in range(3):
        for table in tables:
            table.add(table.row("key", 0), 10**memory.worker)
    memory.release(1)
    assert [table.total(table.find("key")) for table in tables] == [101, 111]
