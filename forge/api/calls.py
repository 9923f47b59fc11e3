"""Call a test's function, sync or `async`, and detect a result that is still unfinished work.

An async client keeps its connections on the event loop that first used it, and a fixture may keep the client
for many tests. So everything is awaited on one loop, which runs in a thread for the life of the process.
"""

import asyncio
import inspect
import os
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from functools import cache, partial
from http import HTTPStatus

from forge.api.bounds import invalid

_NO_STATUS = 600
_LOOP_THREAD = "forge async calls"
_LOOP_LOCK = threading.Lock()

_HANDLE_METHODS = ("add_done_callback", "add_callback", "addCallback", "successful", "wait_for_publish")
"""Method names that identify a future-like object, whose result arrives later.

In order, they belong to futures and gRPC; Cassandra and Kafka; Twisted; kazoo, gevent and Celery; and MQTT.
"""

_LAZY_CLASSES = {
    "builtins": ("map", "filter"),
    "contextlib": ("_GeneratorContextManager", "_AsyncGeneratorContextManager"),
    "pymongo": ("Cursor", "AsyncCursor"),
    "redis": ("Pipeline", "ClusterPipeline"),
    "valkey": ("Pipeline", "ClusterPipeline"),
}
"""The names of lazy classes, such as a Redis pipeline, keyed by their package.

Their objects do nothing until they are iterated, entered or executed. A test's function that returns one has
therefore not made its request.
"""


def call_now(function: Callable[[], object]) -> object:
    """Call a sync or async function, and block until its final result is there.

    If awaiting the result gives another awaitable, that is awaited too. An asyncio future of another event
    loop cannot be awaited here, and is returned as it is.
    """
    value = function()
    while inspect.isawaitable(value) and not _belongs_to_another_loop(value):
        awaited = value
        value = await_now(awaited)
        # Some awaitables, such as a connection pool, return themselves, and would be awaited for ever.
        if value is awaited:
            break
    return value


def await_now(awaitable: Awaitable[object]) -> object:
    """Await *awaitable* on the shared event loop, and block until its result is there.

    Raises UsageError FG0930 if it is called from that loop.
    """
    if threading.current_thread().name == _LOOP_THREAD:
        raise invalid("an async function cannot block on its own event loop", "use `await` there")
    result: Future[object] = Future()

    async def run() -> None:
        try:
            result.set_result(await awaitable)
        except BaseException as error:  # noqa: BLE001 - raised in the caller; SystemExit would end the loop
            result.set_exception(error)

    asyncio.run_coroutine_threadsafe(run(), _shared_loop()).result()
    return result.result()


def is_not_run(value: object) -> bool:
    """Whether a function's return value is work that has not run or not been waited for.

    Examples are a generator, a future, or the function that `lambda: get` returns.
    """
    # A list may be a batch of futures or coroutines. Its first item stands for the others.
    if isinstance(value, list | tuple):
        return bool(value) and _is_pending(value[0])
    return _is_pending(value) or inspect.isroutine(value) or isinstance(value, partial)


def server_error(value: object) -> int:
    """Return the status of an HTTP response from 500 to 599, or 0 for any other value.

    httpx, requests, urllib3 and aiohttp return such a response without raising an error.
    """
    attributes = getattr(value, "__dict__", {})
    status = attributes.get("status_code", attributes.get("status"))
    if not isinstance(status, int) or not type(value).__name__.endswith("Response"):
        return 0
    return status if HTTPStatus.INTERNAL_SERVER_ERROR <= status < _NO_STATUS else 0


def function_name(function: Callable[..., object], given: str) -> str:
    """Return the name to show for a function: *given*, or else the function's own name.

    The repr is never used, because it shows a partial's arguments. Raises UsageError FG0930 if *function* is
    not callable.
    """
    if not callable(function):
        raise invalid("a function is needed", "pass the function itself, without calling it")
    return given or str(getattr(getattr(function, "func", function), "__name__", type(function).__name__))


def _is_pending(value: object) -> bool:
    if inspect.iscoroutine(value) or inspect.isgenerator(value) or inspect.isasyncgen(value):
        return True
    kind = type(value)
    package = kind.__module__.partition(".")[0]
    if kind.__name__ in _LAZY_CLASSES.get(package, ()):
        return True
    return any(callable(getattr(kind, name, None)) for name in _HANDLE_METHODS)


def _belongs_to_another_loop(value: object) -> bool:
    return isinstance(value, asyncio.Future) and value.get_loop() is not _shared_loop()


def _shared_loop() -> asyncio.AbstractEventLoop:
    with _LOOP_LOCK:
        return _start_loop(os.getpid())


@cache
def _start_loop(_pid: int) -> asyncio.AbstractEventLoop:
    """Start an asyncio event loop in a daemon thread, and return it.

    The result is cached by process ID, because a forked child does not inherit the thread.
    """
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name=_LOOP_THREAD, daemon=True).start()
    return loop
