"""The arithmetic of quotas and rate limits. No gateway runs."""

import math
import os

import pytest

from edge.filters.quota.state import UNLIMITED, Allowance, Usage, WindowCounts
from edge.filters.token_bucket import SharedTokenBuckets, TokenBuckets, address_key
from edge.shared_memory import SharedMemory


def test_an_allowance_has_its_overshoot_in_percent():
    limited, unlimited = Allowance(1000, 999, 50.0), Allowance(None, None, 0.0)
    assert (limited.requests, limited.request_batch, limited.tokens, limited.token_batch) == (
        1000,
        500,
        999,
        499,
    )
    assert unlimited.requests == unlimited.tokens == unlimited.token_batch == UNLIMITED > 10**15


def test_a_tenant_starts_with_nothing_and_must_ask_the_store():
    usage = Usage("alice", 1)
    assert (usage.requests, usage.held, usage.stored) == (0, 0, (0, 0, 0, 0))
    assert usage.is_ahead(Allowance(None, None, 0.0))


@pytest.mark.parametrize(
    ("charges", "is_ahead", "is_half_ahead"),
    [
        ([(3, 30)], False, False),
        ([(4, 0)], False, True),
        ([(0, 31)], False, True),
        ([(6, 60)], False, True),
        ([(6, 0), (1, 0), (-1, 0)], True, True),
        ([(0, 60), (0, 1), (0, -1)], True, True),
    ],
)
def test_how_far_a_process_may_run_ahead_of_the_store(charges, is_ahead, is_half_ahead):
    usage, allowance = Usage("alice", 1), Allowance(60, 600, 10.0)
    usage.is_synced = True
    for requests, tokens in charges:
        usage.add(requests, tokens, 0)
    assert (usage.is_ahead(allowance), usage.is_ahead(allowance, 2)) == (is_ahead, is_half_ahead)


@pytest.mark.parametrize(
    ("wall", "requests", "reset_s"),
    [(659.5, 1, 1), (660.0, 0, 60), (540.0, 1, 120), (539.0, 0, 1), (0.0, 0, 60)],
)
def test_a_window_outlasts_a_small_step_back_of_the_clock(wall, requests, reset_s):
    counts = WindowCounts(60)
    counts.usage("alice", 600.0).add(1, 0, 0)
    assert (counts.usage("alice", wall).requests, counts.reset_s(wall)) == (requests, reset_s)


def test_a_full_window_takes_no_new_tenant():
    counts = WindowCounts(60)
    alice = counts.usage("alice", 600.0)
    counts.rows.update(dict.fromkeys(map(str, range(99_998)), alice))
    assert [counts.usage(name, 600.0) is not None for name in ("bob", "carol", "alice")] == [
        True,
        False,
        True,
    ]


@pytest.fixture(params=["one process", "workers"])
def buckets(request):
    memory = SharedMemory(2)
    yield SharedTokenBuckets(memory.table("t", 9), 3.0) if request.param == "workers" else TokenBuckets()
    os.close(memory.fd)


def test_a_bucket_of_three_gains_two_tokens_a_second(buckets):
    assert buckets.level("a", 2.0, 3.0, 10.0) is None
    steps = [(10, 2), (10, 1), (10, 0), (10, -1), (10.25, -0.5), (10.75, 0.5), (11, 0), (11.5, 0), (99, 2)]
    for now, left in steps:
        assert buckets.is_empty("a", 2.0, float(now)) is (left < 0)
        assert buckets.take("a", 2.0, 3.0, 9, float(now)) == left
    assert buckets.level("a", 2.0, 3.0, 99.0) == pytest.approx(2, abs=0.02)
    assert buckets.level("a", 2.0, 3.0, 99.75) <= 3


@pytest.mark.parametrize(
    ("times", "left"),
    [([13.5], -math.inf), ([14.0], 2), ([20.0], 2), ([13.5, 14.25], -math.inf), ([13.0, 14.0], 2)],
)
def test_a_full_table_drops_only_full_buckets_and_once_a_second(times, left):
    buckets = TokenBuckets()
    buckets.take("a", 0.25, 3.0, 1, 10.0)
    assert [buckets.take("b", 0.25, 3.0, 1, now) for now in times][-1] == left


@pytest.mark.parametrize(
    ("address", "key"),
    [
        ("192.0.2.1", "192.0.2.1"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
        ("2001:db8::1", "20010db800000000"),
        ("a:z", ""),
    ],
)
def test_whose_bucket_an_address_uses(address, key):
    assert address_key(address, 64) == key
