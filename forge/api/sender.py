"""Make the calls of a traffic, and record each result.

One thread keeps the schedule, and starts a thread for each call. Calls are numbered as they begin. A call is
open until it returns or its timeout passes; it cannot be stopped, so one that has timed out may still run.
"""

import itertools
import math
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from subprocess import CompletedProcess

from forge.api.calls import call_now, is_not_run, server_error
from forge.api.evidence import Recording
from forge.api.observations import (
    NO_AWAIT,
    NO_CALL,
    NO_INPUT,
    NOT_SENT,
    RETURNED_FALSE,
    TIMED_OUT,
    Request,
)
from forge.api.unawaited import dropped_coroutines

_MAX_DETAIL = 20_000
_CLOCK_STEP_S = 0.005
_CATCH_UP_S = 2.0
_NEXT_CALL_S = 5.0
_SETTLE_S = 2.0
_SETTLE_CALLS = 10
"""How many calls a traffic should make during a fault before the fault is restored.

`Sender.settle` waits until this many have begun since the fault did, or for this many more if one of them
failed. It gives up after a few seconds.
"""


class _Clock:
    """Converts the monotonic clock to Unix time.

    All traffics share one, because the times of their calls are compared.
    """

    def __init__(self) -> None:
        self._epoch = -math.inf

    def epoch(self) -> float:
        """Return the Unix time of the monotonic clock's zero.

        It changes only after the system clock was set.
        """
        # A stall between reading the two clocks makes the difference too low, so the highest of five is used.
        measured = max(time.time() - time.monotonic() for _ in range(5))
        if abs(measured - self._epoch) > _CLOCK_STEP_S:
            self._epoch = measured
        return self._epoch


_CLOCK = _Clock()


class Sender:
    """The threads that call a function at a fixed rate. `Traffic` describes the arguments."""

    def __init__(
        self,
        name: str,
        call: Callable[..., object],
        inputs: Iterable[object] | None,
        no_effect: tuple[type[BaseException], ...],
        *,
        rate: float,
        timeout_s: float,
        concurrency: int,
    ) -> None:
        self.name = name
        self._call = call
        self._pause_s = 1 / rate
        self.timeout_s = timeout_s
        self._inputs = None if inputs is None else iter(inputs)
        self._no_effect = no_effect
        self._epoch = 0.0
        self._began = math.inf
        self._ended = math.inf
        self._slots = threading.Semaphore(concurrency)
        self._changed = threading.Condition()
        self._begun = 0
        self._late_successes: list[float] = []
        self.is_running = False
        self.is_serial = False
        """If True, a call that is due while another runs is left out, and not recorded as a failure."""
        self._is_paused = False
        self._sending = threading.Lock()
        self._open: dict[int, Request] = {}  # by number, oldest first
        self._finished: dict[int, Request] = {}
        self._stop = threading.Event()
        self._scheduler = threading.Thread(target=self._schedule, name=f"traffic {self.name}", daemon=True)

    def start(self) -> None:
        self._epoch = _CLOCK.epoch()
        self._began = self._now()
        self.is_running = True
        self._send()
        self._scheduler.start()

    def stop(self) -> None:
        self._stop.set()
        self._ended = min(self._ended, self._now())
        self.is_running = False
        self._scheduler.join()

    def pause(self) -> None:
        """Start no more calls until `resume`.

        A recording that includes the pause falls short of the requested rate.
        """
        with self._sending:
            self._is_paused = True

    def resume(self) -> float:
        """Start making calls again after `pause`, and return the Unix time of that moment.

        Each earlier call began before that time, and each later call begins after it.
        """
        with self._sending:
            self._is_paused = False
            return self._now()

    @property
    def requests(self) -> tuple[Request, ...]:
        """The calls that have finished or timed out, oldest first."""
        with self._changed:
            self._expire()
            return tuple(request for _, request in sorted(self._finished.items()))

    def requests_since(self, began: float) -> list[Request]:
        """Wait for the open calls to end, and return the requests that started at or after *began*."""
        count = self._begun
        self._await(range(count), math.inf)
        return [request for request in self.requests[:count] if request.at >= began]

    def longest_wait_s(self) -> float:
        """Return for how long the oldest open call has run, or 0 if none is open."""
        with self._changed:
            oldest = next(iter(self._open.values()), None)
        return 0.0 if oldest is None else self._now() - oldest.at

    def recording(self) -> Recording:
        """Wait for the open calls to end, and return a `Recording` of all calls so far.

        The recording's faults and events are left empty.
        """
        with self._changed:
            numbers = range(self._begun)
            ended = min(self._ended, self._now())
        self._await(numbers, math.inf)
        with self._changed:
            requests = [self._finished[number] for number in numbers]
        late_successes = tuple(self._late_successes)
        return Recording(requests, self._began, ended, 1 / self._pause_s, (), (), late_successes)

    def await_open_calls(self) -> None:
        self._await(range(self._begun), math.inf)

    def await_next(self, count: int, limit_s: float) -> None:
        """Wait until *count* more calls have begun and ended, for at most *limit_s* seconds."""
        with self._changed:
            numbers = range(self._begun, self._begun + count)
        self._await(numbers, limit_s)

    def settle(self, since: float) -> None:
        """Wait a few seconds at most, until enough calls have been made during a fault begun at *since*."""
        if not self.is_running or self._stop.is_set():
            return
        with self._changed:
            following = self._begun
            self._changed.wait_for(
                lambda: self._begun > following, min(_NEXT_CALL_S, self._pause_s + _SETTLE_S)
            )
            numbers = range(self._begun)
        deadline = time.monotonic() + _SETTLE_S
        self._await(numbers, _SETTLE_S)
        met = [request for request in self.requests if request.at >= since]
        more = _SETTLE_CALLS - len(met) if all(request.ok for request in met) else _SETTLE_CALLS
        self._await(range(numbers.stop, numbers.stop + more), deadline - time.monotonic())

    def _schedule(self) -> None:
        """Start the calls on schedule until the traffic stops.

        If this process stalls, up to two seconds of missed calls are made up at twice the rate, and not in a
        burst.
        """
        due = time.monotonic() + self._pause_s
        earliest = due
        while not self._stop.wait(max(0.0, max(due, earliest) - time.monotonic())):
            now = time.monotonic()
            due = max(due + self._pause_s, now - _CATCH_UP_S)
            earliest = now + self._pause_s / 2
            with self._sending:
                if not self._is_paused and not (self.is_serial and self._open):
                    self._send()

    def _now(self) -> float:
        """Return Unix time derived from the monotonic clock.

        Setting the system clock must not reorder the calls.
        """
        return self._epoch + time.monotonic()

    def _send(self) -> None:
        if not self._slots.acquire(blocking=False):
            self._finish(self._begin(), NOT_SENT, "too many earlier calls are still running")
            return
        try:
            arguments = () if self._inputs is None else (next(self._inputs),)
        except Exception as raised:  # noqa: BLE001 - the assertions report it
            if not isinstance(raised, StopIteration):
                self._finish(self._begin(), NO_INPUT, repr(raised))
            self._ended = min(self._ended, self._now())
            self._stop.set()
            return
        number = self._begin(*arguments)
        # The thread is a daemon, because a call that hangs cannot be stopped and must not keep the process
        # alive.
        try:
            threading.Thread(target=self._run, args=(number, arguments), name=self.name, daemon=True).start()
        except RuntimeError as error:
            self._slots.release()
            self._finish(number, NOT_SENT, str(error))

    def _begin(self, given: object = None) -> int:
        with self._changed:
            number = self._begun
            self._begun += 1
            self._open[number] = Request(self._now(), 0.0, input=given)
            self._changed.notify_all()
        return number

    def _run(self, number: int, arguments: tuple[object, ...]) -> None:
        value, error, detail = None, "", ""
        no_effect = False
        try:
            with dropped_coroutines() as dropped:
                value = call_now(partial(self._call, *arguments))
            if value is False:
                error = RETURNED_FALSE
            elif status := server_error(value):
                error = f"status {status}"
            elif isinstance(value, CompletedProcess) and value.returncode:
                error = f"exit code {value.returncode}"
            elif is_not_run(value):
                error = NO_CALL
                detail = f"wait for the result of the {type(value).__name__} inside the function"
            elif dropped:
                error = NO_AWAIT
                detail = dropped[0]
        except BaseException as raised:  # noqa: BLE001 - pytest.fail raises no Exception
            error, detail = type(raised).__name__, str(raised)[:_MAX_DETAIL]
            no_effect = isinstance(raised, self._no_effect)
        self._slots.release()
        self._finish(number, error, detail, value, no_effect=no_effect)

    def _finish(
        self, number: int, error: str, detail: str, value: object = None, *, no_effect: bool = False
    ) -> None:
        with self._changed:
            self._expire()
            begun = self._open.pop(number, None)
            if begun is not None:
                took_s = self._now() - begun.at
                self._finished[number] = Request(
                    begun.at, took_s, error, detail, value, begun.input, no_effect
                )
            elif not error:
                self._late_successes.append(self._now())
            self._changed.notify_all()

    def _expire(self) -> None:
        limit = self._now() - self.timeout_s
        for number, begun in list(itertools.takewhile(lambda item: item[1].at <= limit, self._open.items())):
            del self._open[number]
            self._finished[number] = replace(begun, took_s=self.timeout_s, error=TIMED_OUT)

    def _await(self, numbers: range, limit_s: float) -> None:
        deadline = time.monotonic() + limit_s
        with self._changed:
            for number in numbers:
                while number not in self._finished:
                    if time.monotonic() >= deadline or (number >= self._begun and self._stop.is_set()):
                        return
                    # No thread signals that a call has timed out, so the wait wakes up regularly to check.
                    self._changed.wait(0.05)
                    self._expire()
