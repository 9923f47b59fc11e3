"""Fork a worker from the running supervisor.

A forked worker inherits the active configuration, certificates and overlay, so it can replace a dead one even
while the files on disk are invalid. A lock that another thread holds would stay locked in the child. So the
supervisor builds configurations on its main thread, and its other threads only watch files and write logs.
"""

import asyncio
import os
import signal
import stat
import traceback
import warnings
from collections.abc import Callable, Collection
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any, NoReturn

_SUPERVISOR_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


class InlineExecutor(ThreadPoolExecutor):
    """An executor that runs each call at once, so that `asyncio.to_thread` uses no other thread."""

    def submit[T](self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        future: Future[T] = Future()
        try:
            future.set_result(fn(*args, **kwargs))
        except Exception as error:  # noqa: BLE001 - raised again by the future
            future.set_exception(error)
        return future


def outside_tasks[T](call: Callable[[], T]) -> asyncio.Future[T]:
    """Run *call* as an event loop callback, outside any task, and return a future for its result.

    A child that is forked within a task could inherit that task.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def run() -> None:
        try:
            future.set_result(call())
        except Exception as error:  # noqa: BLE001 - raised again by the future
            future.set_exception(error)

    loop.call_soon(run)
    return future


def fork(run: Callable[[], None], keep: Collection[int], stdout: int) -> int:
    """Call *run* in a child process, whose standard output is *stdout*, and return its pid.

    Apart from the standard streams, the child keeps only the sockets and pipes whose descriptors are in
    *keep*.
    """
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SUPERVISOR_SIGNALS)
    try:
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # about threads
            pid = os.fork()
        if pid == 0:
            _run_child(run, keep, stdout, mask)
        return pid
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _run_child(run: Callable[[], None], keep: Collection[int], stdout: int, mask: set[Any]) -> NoReturn:
    code = 1
    try:
        signal.set_wakeup_fd(-1)
        # A terminal or systemd sends these signals to every process of the gateway. Only the supervisor
        # reacts, and it tells the workers what to do.
        for number in _SUPERVISOR_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        asyncio._set_running_loop(None)
        os.dup2(stdout, 1)
        _disconnect(keep)
        run()
        code = 0
    except SystemExit:  # the worker has logged why
        pass
    except BaseException:  # noqa: BLE001 - the child must never return into the supervisor's code
        traceback.print_exc()
    finally:
        os._exit(code)


def _disconnect(keep: Collection[int]) -> None:
    """In a forked worker, point the inherited sockets, pipes and devices at /dev/null.

    The standard streams, regular files and the descriptors in *keep* are left alone. The others are not
    closed, because the supervisor's objects could later close a reused descriptor number.
    """
    null = os.open(os.devnull, os.O_RDWR)
    for fd in map(int, os.listdir("/dev/fd")):  # noqa: PTH208 - only the names are needed
        with suppress(OSError):  # the descriptor of the listing itself
            if fd > 2 and fd not in keep and not stat.S_ISREG(os.fstat(fd).st_mode):
                os.dup2(null, fd)
    os.close(null)
