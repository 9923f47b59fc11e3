"""A deadline class, a retry loop with exponential back-off, and a polling loop, all cancellable."""

import time
from collections.abc import Callable

from forge.errors import ForgeError, OperationFailed
from forge.plan.interfaces.progress import Cancel, Progress

_FIRST_PAUSE_S = 0.5
_LONGEST_PAUSE_S = 10.0


class Deadline:
    """A cancellation signal that is set when *cancel* is set, or after *seconds* (None for no time limit)."""

    def __init__(self, cancel: Cancel, seconds: float | None) -> None:
        self._cancel = cancel
        self._end = None if seconds is None else time.monotonic() + seconds

    @property
    def left(self) -> float:
        """Seconds remaining; one hour if there is no limit."""
        return 3600.0 if self._end is None else max(0.0, self._end - time.monotonic())

    @property
    def left_of_all(self) -> float:
        """Seconds until this or an enclosing deadline passes; one hour if none has a limit."""
        limits = []
        signal: Cancel = self
        while isinstance(signal, Deadline):
            if signal._end is not None:
                limits.append(signal.left)
            signal = signal._cancel
        return min(limits, default=self.left)

    @property
    def has_passed(self) -> bool:
        return self.left <= 0.0

    @property
    def is_late(self) -> bool:
        """Whether the deadline has timed out, as opposed to being cancelled by the signal that it wraps."""
        return self.has_passed and not self._cancel.is_set()

    def is_set(self) -> bool:
        return self._cancel.is_set() or self.has_passed

    def wait(self, timeout: float | None = None) -> bool:
        return self._cancel.wait(self.left if timeout is None else min(timeout, self.left)) or self.is_set()


def retry[T](
    call: Callable[[], T],
    *,
    retries: int,
    cancel: Cancel,
    is_retriable: Callable[[ForgeError], bool],
    on_retry: Callable[[str, int], None],
) -> T:
    """Call *call*, and retry it up to *retries* times after a retriable error, with doubling pauses.

    `on_retry` gets the reason and a count from 1.

    Once *cancel* is set, a failure is raised instead of retried. If it is set during a pause, the pause ends
    early and *call* runs one last time.
    """
    for attempt in range(retries):
        try:
            return call()
        except ForgeError as error:
            if not is_retriable(error) or cancel.is_set():
                raise
            on_retry(error.why or error.what, attempt + 1)
        cancel.wait(min(_FIRST_PAUSE_S * 2**attempt, _LONGEST_PAUSE_S))
    return call()


def poll_until(
    pending: Callable[[], str],
    cancel: Cancel,
    on_reason: Progress = lambda _: None,
    *,
    first_s: float = 0.02,
    slowest_s: float = 0.5,
) -> str:
    """Call *pending* repeatedly until it returns an empty string, or until *cancel* is set.

    *pending* returns the reason to keep waiting. The result is the last reason, so it is empty on success.
    The pauses grow from *first_s* to *slowest_s*, each new reason goes to *on_reason*, and a transient error
    counts as a reason.
    """
    pause_s, reported = min(first_s, slowest_s), ""
    while True:
        try:
            reason = pending()
        except OperationFailed as error:
            if not error.is_transient:
                raise
            reason = error.why or error.what
        if reason and reason != reported:
            on_reason(reason)
            reported = reason
        if not reason or cancel.wait(pause_s):
            return reason
        pause_s = min(pause_s * 1.5, slowest_s)
