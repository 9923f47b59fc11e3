"""Threads share a batched lookup, and never get an answer that is older than their question."""

import signal
import threading

import pytest

from forge import ctrl_c
from forge.threads import BatchedCalls, in_background, parallel_map
from tests.kit.eventually import eventually


def test_those_who_ask_during_a_call_share_the_next():
    has_begun, may_end = threading.Event(), threading.Event()

    def look_up(items):
        has_begun.set()
        assert may_end.wait(60)
        return sorted(items)

    batched = BatchedCalls(look_up)
    first = in_background(lambda: batched("a"))
    assert has_begun.wait(60)
    later = [in_background(lambda item=item: batched(item)) for item in "ab"]
    eventually(lambda: len(batched._waiting) == 2)
    may_end.set()
    assert [call.result() for call in (first, *later)] == [["a"], ["a", "b"], ["a", "b"]]


def test_an_error_reaches_its_caller_and_no_later_one():
    batched = BatchedCalls(lambda items: 1 / items[0])
    with pytest.raises(ZeroDivisionError):
        batched(0)
    assert batched(2) == 0.5


def test_ctrl_c_reaches_the_calls_of_a_parallel_map():
    is_interrupted, both_block = threading.Event(), threading.Barrier(2)

    def block(_):
        with ctrl_c.calling(is_interrupted.set):
            if both_block.wait() == 0:
                signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            is_interrupted.wait(30)

    earlier = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
    try:
        with pytest.raises(KeyboardInterrupt):
            parallel_map(block, [1, 2], 2)
    finally:
        signal.signal(signal.SIGINT, earlier)
    assert is_interrupted.is_set()
