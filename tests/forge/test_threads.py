"""Threads share a batched lookup, and never get an answer that is older than their question."""

import threading

import pytest

from forge.threads import BatchedCalls, in_background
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
