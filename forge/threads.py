"""Run blocking calls in parallel, or so that the caller can stop waiting for them."""

import threading
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager

from forge import ctrl_c

CANCEL_POLL_S = 0.1
IMPORT_LOCK = threading.RLock()
"""The lock to hold for each import inside a function that a worker thread may call.

Python locks each module, but not a package as a whole. If two threads enter one, such as `kubernetes`, by
different modules, one of them may get it half loaded, and fail.
"""


class CallAbandoned(Exception):
    """Raised by `call_until` when its caller stops waiting. The call continues on its daemon thread."""


def parallel_map[T, R](function: Callable[[T], R], items: Collection[T], workers: int = 8) -> list[R]:
    """Map a function over *items* in a thread pool, and return the results in order.

    An exception skips the items not yet started, and is raised when the others finish.
    """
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

    with _pool(workers) as pool:
        futures = [pool.submit(call, item) for item in items]
        _await_all(futures)
    return [future.result() for future in futures]


def all_at_once[T, R](function: Callable[[T], R], items: Collection[T]) -> dict[T, R]:
    """Call a function on every item, each in its own thread. An exception is raised when all finish."""
    with _pool(len(items) or 1) as pool:
        futures = {item: pool.submit(function, item) for item in items}
        _await_all(futures.values())
    return {item: future.result() for item, future in futures.items()}


@contextmanager
def meanwhile[R](function: Callable[[], R]) -> Iterator[Future[R]]:
    """Call a function in another thread during the `with` block. Leaving the block waits for it."""
    with _pool(1) as pool:
        future = pool.submit(function)
        yield future
        _await_all([future])


def _await_all[R](futures: Collection[Future[R]]) -> None:
    # Python misses a signal that arrives just before a wait begins, until that wait ends. So none is long.
    while futures := wait(futures, CANCEL_POLL_S).not_done:
        pass


@contextmanager
def _pool(workers: int) -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(workers) as pool:
        try:
            yield pool
        except KeyboardInterrupt:
            pool.shutdown(wait=False, cancel_futures=True)
            ctrl_c.pass_on()  # leaving the block waits for the running calls
            raise


def in_background[R](function: Callable[[], R], name: str | None = None) -> Future[R]:
    """Call a function in a new daemon thread, and return a Future for its result.

    Unlike in a thread pool, a call that hangs does not delay the exit of the process.
    """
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


@contextmanager
def repeating(function: Callable[[], None], interval_s: float) -> Iterator[None]:
    """Call *function* every *interval_s* seconds in a background thread, until the `with` block ends.

    Leaving the block waits for a call that is in progress.
    """
    has_ended = threading.Event()

    def repeat() -> None:
        while not has_ended.wait(interval_s):
            function()

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def call_until[R](function: Callable[[], R], should_stop: Callable[[], bool]) -> R:
    """Run *function* in a thread, and return its result. Raises CallAbandoned once *should_stop* is true."""
    future = in_background(function)
    while not wait([future], CANCEL_POLL_S).done:
        if should_stop():
            raise CallAbandoned
    return future.result()


class SharedCalls[R]:
    """Wraps a read-only function, so that concurrent calls with equal arguments share one call."""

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


class BatchedCalls[T, R]:
    """Combines the single-item lookups of several threads into one call for many items.

    Threads that ask while a call runs share the next call. A thread therefore never gets the result of a call
    that began before it asked.
    """

    def __init__(self, look_up: Callable[[list[T]], R]) -> None:
        self._look_up = look_up
        self._waiting: deque[tuple[T, Future[R]]] = deque()
        self._turn = threading.Lock()

    def __call__(self, item: T) -> R:
        """Look up *item*, and return the result for the whole batch, which may cover other items too."""
        answer: Future[R] = Future()
        self._waiting.append((item, answer))
        in_background(self._answer_waiting)
        return answer.result()

    def _answer_waiting(self) -> None:
        with self._turn:
            batch = [self._waiting.popleft() for _ in range(len(self._waiting))]
            if not batch:
                return
            try:
                result = self._look_up([item for item, _ in batch])
            except Exception as error:  # noqa: BLE001 - raised in each caller
                for _, answer in batch:
                    answer.set_exception(error)
            else:
                for _, answer in batch:
                    answer.set_result(result)
