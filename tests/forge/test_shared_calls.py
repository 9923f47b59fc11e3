"""Threads share a read that is under way, and never an earlier one."""

import threading
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from forge.threads import SharedCalls


def test_callers_with_equal_arguments_share_a_running_call(monkeypatch):
    both_wait = threading.Barrier(2, timeout=30)
    may_end = threading.Event()
    calls = []
    result = Future.result

    def wait_together(future):
        both_wait.wait()
        may_end.set()
        return result(future)

    def read(name):
        calls.append(name)
        may_end.wait(30)
        return name

    monkeypatch.setattr(Future, "result", wait_together)
    shared = SharedCalls(read)
    with ThreadPoolExecutor(2) as pool:
        callers = [pool.submit(shared, "a"), pool.submit(shared, "a")]
    assert ([result(caller) for caller in callers], calls) == (["a", "a"], ["a"])


def test_a_later_call_reads_again_and_a_failure_is_not_kept():
    answers = iter([1, None, 3])

    def read():
        return next(answers) + 0

    shared = SharedCalls(read)
    assert shared() == 1
    with pytest.raises(TypeError):
        shared()
    assert shared() == 3


def test_other_arguments_get_a_call_of_their_own():
    both_run = threading.Barrier(2, timeout=30)

    def read(name):
        both_run.wait()
        return name

    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(SharedCalls(read), "ab")) == ["a", "b"]
