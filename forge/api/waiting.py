"""Poll a condition until a deadline, even if the condition hangs."""

import time
from collections.abc import Callable

from forge.api.calls import call_now, is_not_run
from forge.api.observations import NO_AWAIT, NO_CALL, Request
from forge.api.unawaited import dropped_coroutines
from forge.threads import CallAbandoned, call_until

_POLL_S = 0.05


def poll(condition: Callable[[], object], limit_s: float) -> Request:
    """Call *condition* until it returns a true value or *limit_s* seconds have passed.

    The whole wait is returned as one `Request`, with the true value or the last error. An exception counts as
    false. The wait fails at once if the condition forgot an `await`, or returned unfinished work such as a
    future.
    """
    at, began = time.time(), time.monotonic()
    error, detail = "its first call did not return", ""

    def elapsed() -> float:
        return time.monotonic() - began

    def call() -> tuple[object, list[str]]:
        with dropped_coroutines() as dropped:
            return call_now(condition), dropped

    while True:
        try:
            value, dropped = call_until(call, lambda: elapsed() > limit_s)
            if dropped:
                return Request(at, elapsed(), NO_AWAIT, dropped[0])
            if is_not_run(value):
                return Request(at, elapsed(), f"it {NO_CALL}")
            if value:
                return Request(at, elapsed(), value=value)
            error, detail = "it returned", repr(value)
        except CallAbandoned:
            return Request(at, elapsed(), error, detail)
        except Exception as raised:  # noqa: BLE001 - the system under test is expected to fail meanwhile
            error, detail = type(raised).__name__, str(raised)
        if elapsed() + _POLL_S > limit_s:
            return Request(at, elapsed(), error, detail)
        time.sleep(_POLL_S)
