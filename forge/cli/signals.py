"""Handle SIGINT, SIGTERM and SIGHUP during a run.

The first signal cancels the run and saves the state. The second kills child processes and exits at once,
leaving the next run to repair the lab.
"""

import _thread
import os
import signal
import sys
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from types import FrameType

import psutil

from forge import ctrl_c

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_RESEND_S = 0.05


class SignalCancel(threading.Event):
    """A cancellation event with the number of the signal that set it, or 0."""

    signal_number: int = 0

    def set_by_signal(self, number: int) -> None:
        """Record the signal's number, and set the event from a new low-level thread.

        The signal handler may have interrupted the holder of a lock that `set` or `Thread.start` needs.
        """
        self.signal_number = number
        _thread.start_new_thread(self.set, ())

    def is_set(self) -> bool:
        return bool(self.signal_number) or super().is_set()

    def wait(self, timeout: float | None = None) -> bool:
        return self.is_set() or super().wait(timeout)


@contextmanager
def cancel_on_signal(note: Callable[[str], None], spared: Collection[int] = ()) -> Iterator[SignalCancel]:
    """Yield an event that the first SIGINT, SIGTERM or SIGHUP sets. Call from the main thread only.

    A second signal kills the child processes, except those whose ids are in *spared*, and exits at once.
    *note* runs in the signal handler, so it must not take a lock.
    """
    stop = SignalCancel()

    def handle(number: int, _frame: FrameType | None) -> None:
        if stop.is_set():
            _kill_children(spared)
            os._exit(128 + number)
        stop.set_by_signal(number)
        if number == signal.SIGINT:
            ctrl_c.pass_on()
        note("stopping: finishing running actions and saving the state; interrupt again to kill")

    with _handled_by(handle):
        yield stop


class SignalInterrupt(KeyboardInterrupt):
    """A KeyboardInterrupt that carries the number of the signal: SIGINT, SIGTERM or SIGHUP."""

    def __init__(self, number: int) -> None:
        self.number = number


@contextmanager
def raise_on_signal(note: Callable[[str], None]) -> Iterator[None]:
    """Turn the first signal during the block into a SignalInterrupt in the main thread.

    It handles SIGINT, SIGTERM and SIGHUP. A second signal kills the child processes and exits at once. This
    is for a command that is built on forge.api.
    """
    received: list[int] = []

    def handle(number: int, _frame: FrameType | None) -> None:
        if received:
            _kill_children()
            os._exit(128 + number)
        received.append(number)
        if number == signal.SIGINT:
            ctrl_c.pass_on()
        note("\nstopping: restoring the lab; interrupt again to kill")
        raise SignalInterrupt(number)

    def on_unraisable(lost: sys.UnraisableHookArgs) -> None:
        """Send the signal again if its SignalInterrupt was raised in a finalizer, and so dropped."""
        if not isinstance(lost.exc_value, SignalInterrupt):
            earlier_hook(lost)
            return
        received.clear()
        target = (threading.main_thread().ident, lost.exc_value.number)
        threading.Timer(_RESEND_S, signal.pthread_kill, target).start()

    earlier_hook = sys.unraisablehook
    sys.unraisablehook = on_unraisable
    try:
        with _handled_by(handle):
            yield
    finally:
        sys.unraisablehook = earlier_hook


@contextmanager
def _handled_by(handle: Callable[[int, FrameType | None], None]) -> Iterator[None]:
    # `nohup` starts a command with SIGHUP ignored, and it must stay ignored for the command to outlive its
    # terminal.
    handled = [n for n in SIGNALS if n is not signal.SIGHUP or signal.getsignal(n) is not signal.SIG_IGN]
    before = {number: signal.signal(number, handle) for number in handled}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _kill_children(spared: Collection[int] = ()) -> None:
    """SIGKILL each child process whose pid is not in *spared*.

    If a child leads a process group, as the command of a health check does, the whole group is killed.
    """
    for child in psutil.Process().children():
        if child.pid in spared:
            continue
        with suppress(ProcessLookupError, PermissionError):
            if os.getpgid(child.pid) == child.pid:
                os.killpg(child.pid, signal.SIGKILL)
            else:
                os.kill(child.pid, signal.SIGKILL)
