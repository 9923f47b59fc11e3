"""Piggyback order, retransmit limits and fairness between lanes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.swim.dissemination import LANES, BroadcastQueue, Outbox, RetransmitLimit
from grid.swim.messages import Lane


def test_each_update_is_sent_up_to_its_retransmit_limit() -> None:
    queue = BroadcastQueue()
    queue.put("a", 30)
    queue.put("b", 30)
    told = [queue.take(40, RetransmitLimit(3))[0] for _ in range(7)]
    assert told == [["a"], ["b"], ["a"], ["b"], ["a"], ["b"], []]
    assert not queue


def test_local_updates_are_retransmitted_more_often() -> None:
    queue = BroadcastQueue()
    queue.put("here", 30)
    queue.put("there", 30)
    told = [key for _ in range(6) for key in queue.take(100, RetransmitLimit(2, "here", 5))[0]]
    assert (told.count("here"), told.count("there")) == (5, 2)


def test_a_newer_update_resets_its_count_and_goes_first() -> None:
    queue = BroadcastQueue()
    queue.put("a", 30)
    queue.put("b", 30)
    assert queue.take(100, RetransmitLimit(9)) == (["a", "b"], 40)
    queue.put("b", 50)
    assert queue.take(50, RetransmitLimit(9)) == (["b"], 0)


def test_an_oversized_update_does_not_block_smaller_ones() -> None:
    queue = BroadcastQueue()
    queue.put("large", 900)
    queue.put("small", 20)
    assert queue.take(100, RetransmitLimit(2)) == (["small"], 80)


@given(st.lists(st.tuples(st.sampled_from("abcdefgh"), st.integers(20, 400)), max_size=20), st.integers(1, 4))
def test_the_size_budget_holds_and_the_queue_drains(news: list[tuple[str, int]], budget: int) -> None:
    queue, sizes = BroadcastQueue(), dict(news)
    for key, size in news:
        queue.put(key, size)
    times = dict.fromkeys(sizes, 0)
    for _ in range(len(sizes) * budget + 1):
        keys, room = queue.take(400, RetransmitLimit(budget))
        assert room == 400 - sum(sizes[key] for key in keys) >= 0
        assert len(set(keys)) == len(keys)
        for key in keys:
            times[key] += 1
    assert set(times.values()) <= {budget}


@pytest.mark.parametrize("quiet", LANES)
def test_no_lane_starves_while_others_are_flooded(quiet: Lane) -> None:
    outbox = Outbox()
    for number in range(200):
        outbox.updates.put(f"site-{number}", 45)
        for lane in LANES:
            if lane is not quiet:
                outbox.lanes[lane].put(f"origin-{number}", 600)
    outbox.lanes[quiet].put("east", 950)
    said = [outbox.take(1300, RetransmitLimit(9)) for _ in range(len(LANES))]
    assert (quiet, "east") in [key for _, keys in said for key in keys]
    assert all(len(sites) >= 1300 // 4 // 45 for sites, _ in said), "claims keep their quarter"


def test_claims_get_the_whole_budget_when_there_are_no_facts() -> None:
    outbox = Outbox()
    for number in range(100):
        outbox.updates.put(f"site-{number}", 45)
    sites, _ = outbox.take(1300, RetransmitLimit(9))
    assert len(sites) == len(set(sites)) == 28
    assert not outbox.is_empty


def test_an_update_counts_as_sent_once_for_each_message_that_carries_it() -> None:
    outbox = Outbox()
    for number in range(10):
        outbox.updates.put(f"site-{number}", 50)
    messages = [outbox.take(1300, RetransmitLimit(9))[0] for _ in range(10)]
    assert [len(sites) for sites in messages] == [10] * 9 + [0]


def test_forgotten_updates_are_no_longer_sent() -> None:
    outbox = Outbox()
    outbox.updates.put("east", 45)
    outbox.lanes[Lane.CERT].put("east", 45)
    outbox.forget("east")
    assert outbox.is_empty
