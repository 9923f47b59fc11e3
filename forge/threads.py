"""Run blocking calls in parallel, or so that the caller can stop waiting for them."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Generic, TypeVar

T = TypeVar("T")
R = TypeVar("R")
CANCEL_POLL_S = 0.1
IMPORT_LOCK = threading.RLock()
"""Held for each import inside a function that a worker thread may call.

Python locks each module, but not a package as a whole. If two threads enter one, such as `kubernetes`, by
different modules, one of them may get it half loaded, and fail.
"""


class CallAbandoned(Exception):
    """The caller stopped waiting. The call continues on its daemon thread."""


def parallel_map(function: Callable[[T], R], items: Sequence[T], workers: int) -> list[R]:
    """Map in order. An exception skips the items not yet started and is raised when the others finish."""
    if len(items) <= 1:
        return [function(item) for item in items]
    failures: list[Exception] = []

    def call(item: T) -> R:
        if failures:
            raise failures[0]
        try:
            return function(item)
        except Exception as error:
            failures.append(error)
            raise

    with ThreadPoolExecutor(workers) as pool:
        return list(pool.map(call, items))


def in_background(function: Callable[[], R], name: str | None = None) -> Future[R]:
    """Call a function in a thread of its own. Unlike in a pool, a call that hangs does not delay the exit."""
    future: Future[R] = Future()

    def run() -> None:
        if not future.set_running_or_notify_cancel():
            return
        try:
            future.set_result(function())
        except BaseException as error:  # noqa: BLE001 - raised in the caller
            future.set_exception(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return future


def call_until(function: Callable[[], R], should_stop: Callable[[], bool]) -> R:
    """Return the result of *function*. Raises CallAbandoned once *should_stop* is true."""
    future = in_background(function)
    while not wait([future], CANCEL_POLL_S).done:
        if should_stop():
            raise CallAbandoned
    return future.result()


class SharedCalls(Generic[R]):
    """A function that only reads. Threads that call it at once with equal arguments share one call."""

    def __init__(self, function: Callable[..., R]) -> None:
        self._function = function
        self._running: dict[tuple[Hashable, ...], Future[R]] = {}
        self._lock = threading.Lock()

    def __call__(self, *arguments: Hashable) -> R:
        with self._lock:
            call = self._running.get(arguments)
            if call is None or call.done():
                call = in_background(lambda: self._function(*arguments))
                self._running[arguments] = call
        return call.result()
