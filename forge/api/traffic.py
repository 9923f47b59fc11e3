"""Call a function at a fixed rate while faults are injected, and record each result."""

from __future__ import annotations

import itertools
import math
import threading
import time
from collections.abc import AsyncIterable, Awaitable, Callable, Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Self

from forge.api import verdicts
from forge.api.bounds import Duration, invalid, seconds
from forge.api.calls import call_now, function_name, is_not_run
from forge.api.evidence import Recording, undisturbed
from forge.api.history import Finding, check_no_lost_writes, history_json
from forge.api.history.linearizability import BUDGET, check_linearizable
from forge.api.observations import (
    NO_AWAIT,
    NO_CALL,
    NO_INPUT,
    NOT_SENT,
    RETURNED_FALSE,
    FaultSpan,
    Request,
    TimelineEvent,
)
from forge.api.spans import spans_from_events
from forge.api.unawaited import dropped_coroutines

MAX_RATE = 1000
_TIMED_OUT = "timed out"
_MAX_DETAIL = 20_000
_CLOCK_STEP_S = 0.005
_CATCH_UP_S = 2.0
_NEXT_CALL_S = 5.0
_SETTLE_S = 2.0
_SETTLE_CALLS = 10
"""At its end, a fault is held for the next call, for the open ones, and then until so many have met it,
or for so many more if one failed."""


class _Clock:
    """Relates the steady clock to Unix time, in the same way for all traffics, whose calls are compared."""

    def __init__(self) -> None:
        self._epoch = -math.inf

    def epoch(self) -> float:
        """Return the Unix time of the steady clock's zero. It changes only after the system clock was set."""
        measured = max(time.time() - time.monotonic() for _ in range(5))  # a stall between the two lowers it
        if abs(measured - self._epoch) > _CLOCK_STEP_S:
            self._epoch = measured
        return self._epoch


_CLOCK = _Clock()


class Traffic:
    """Calls a function from threads for the length of a `with` block. `Lab.traffic` makes one.

    Calls begin on schedule, however slow earlier ones are. A call fails if it raises, returns False or takes
    longer than *timeout*. One that is due while *concurrency* others still run fails as `not sent`.
    All `async` functions run on one event loop, so they can share a client, and must not block.

    With *inputs*, each call gets the next of them, and the traffic ends with the last. The outcome of a call
    that fails is unknown, unless it returned False or raised one of the *no_effect* exceptions.

    No assertion passes without evidence. Each also fails if a fault during the traffic met no request or lost
    its effect, if a service crashed, or if the function has a mistake such as a NameError. Those about
    failures and latency also fail if less than 80% of the rate was sent.
    """

    def __init__(  # noqa: PLR0913 - all but one are optional
        self,
        call: Callable[..., object],
        *,
        inputs: Iterable[object] | None = None,
        no_effect: tuple[type[BaseException], ...] = (),
        rate: float = 10,
        timeout: Duration = "5s",
        concurrency: int = 256,
        name: str = "",
        events: Sequence[TimelineEvent] = (),
        masker: Callable[[], verdicts.Mask] = lambda: str,
        faults: Callable[[], Sequence[FaultSpan]] | None = None,
        origin: float | None = None,
        warn: Callable[[str], None] = lambda _: None,
    ) -> None:
        if not 0 < rate <= MAX_RATE:
            raise invalid(f"rate={rate!r} is out of range", f"ask for up to {MAX_RATE} requests a second")
        if concurrency < 1:
            raise invalid(f"concurrency={concurrency!r} is out of range", "allow at least one call")
        self.name = function_name(call, name)
        self._call, self._pause_s, self._timeout_s = call, 1 / rate, seconds(timeout, "timeout")
        self._events, self._masker = events, masker
        self._faults = faults or (lambda: spans_from_events(self._events))
        self._inputs = None if inputs is None else iter(inputs)
        self._no_effect = no_effect
        self._origin = origin  # where the timeline's axis begins
        self._warn = warn
        self._found: list[object] | None = None
        self._marks: dict[float, str] = {}  # by the start of a request, what a checker found wrong with it
        self._epoch = 0.0
        self._began = math.inf
        self._ended = math.inf
        self._slots = threading.Semaphore(concurrency)
        self._changed = threading.Condition()
        self._begun = 0
        self._late_successes: list[float] = []
        self._is_open = False
        self._is_paused = False
        self._sending = threading.Lock()
        self._open: dict[int, Request] = {}  # by number, oldest first
        self._finished: dict[int, Request] = {}
        self._stop = threading.Event()
        self._scheduler = threading.Thread(target=self._schedule, name=f"traffic {self.name}", daemon=True)

    def __enter__(self) -> Self:
        self._epoch = _CLOCK.epoch()
        self._began = self._now()
        self._is_open = True
        self._send()
        self._scheduler.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        """Let open calls finish or time out, except after Ctrl-C."""
        self._stop.set()
        self._ended = min(self._ended, self._now())
        self._is_open = False
        self._scheduler.join()
        if kind is None or issubclass(kind, Exception):
            self._await(range(self._begun), math.inf)

    @property
    def is_running(self) -> bool:
        """Whether the `with` block is open."""
        return self._is_open

    @property
    def requests(self) -> tuple[Request, ...]:
        """The calls that have finished or timed out, oldest first."""
        with self._changed:
            self._expire()
            return tuple(request for _, request in sorted(self._finished.items()))

    @property
    def failures(self) -> tuple[Request, ...]:
        """The requests that failed."""
        return tuple(request for request in self.requests if not request.ok)

    def wait(self, requests: int, *, at_most: Duration | None = None) -> None:
        """Wait until this many more calls have begun, and each has finished or timed out."""
        if not self.is_running:
            raise invalid(f"the traffic {self.name} is not running", "call `wait` inside its `with` block")
        with self._changed:
            numbers = range(self._begun, self._begun + requests)
        self._await(numbers, math.inf if at_most is None else seconds(at_most, "at_most"))

    def assert_no_failures(
        self, *, except_within: Duration | None = None, recovers_on_restore: bool = False
    ) -> None:
        """Fail if a request failed, or if requests were not answered while each fault lasted.

        *except_within* allows failures from the start of each fault or restore until this long after it is
        complete. They must end while the fault lasts. *recovers_on_restore* expects no failover: requests may
        fail or hang for as long as a fault lasts, and must succeed afterwards.
        """
        __tracebackhide__ = True
        grace_s = None if except_within is None else seconds(except_within, "except_within")
        self._check(
            verdicts.failures(self._recording(), grace_s, self._masker, on_restore=recovers_on_restore)
        )

    def assert_no_successes(self) -> None:
        """Fail if a request succeeded, even after its timeout. A KeyError or ValueError is a mistake here."""
        __tracebackhide__ = True
        self._check(verdicts.successes(self._recording()))

    def assert_latency(self, within: Duration, *, percentile: float = 100) -> None:
        """Fail if this percentile of the requests is slower than *within*. Quick failures are left out.

        Over half of the requests must have succeeded, and one during each fault.
        """
        __tracebackhide__ = True
        if not 0 < percentile <= 100:
            raise invalid(f"percentile={percentile!r} is out of range", "write one such as 50, 99 or 100")
        self._check(verdicts.slowness(self._recording(), seconds(within, "within"), percentile))

    def assert_no_lost_writes(
        self, found: Iterable[object], *others: Traffic, allow_duplicates: bool = False
    ) -> None:
        """Fail unless the input of each call that succeeded, here and in *others*, is among *found*.

        Read *found* from the system after the traffic has ended and the system has settled. It also fails
        if `check_no_lost_writes` is undecided, as for a value that nobody sent or that was found twice.
        """
        __tracebackhide__ = True
        if any(traffic.is_running for traffic in (self, *others)):
            raise invalid(f"the traffic {self.name} is still running", "read the writes back after its block")
        if isinstance(
            found, AsyncIterable | Awaitable
        ):  # PyMongo's async cursor iterates as if it were empty
            what = f"the {type(found).__name__} with the values that were found has not been awaited"
            raise invalid(what, "read it into a list first, with `lab.run_async`")
        self._found = list(found)
        check = partial(check_no_lost_writes, found=self._found, allow_duplicates=allow_duplicates)
        self._judge(others, check, "lost", needs_reads=False)

    def assert_linearizable(self, *others: Traffic, initial: object = None, budget: int = BUDGET) -> None:
        """Fail unless each key behaved as one register for these calls and those of *others*.

        The inputs must be Read, Write or CompareAndSet. It also fails if `check_linearizable` is undecided.
        """
        __tracebackhide__ = True
        if others and any(traffic.is_running for traffic in (self, *others)):
            raise invalid(f"the traffic {self.name} is still running", "check several after their blocks")
        check = partial(check_linearizable, initial=initial, budget=budget)
        self._judge(others, check, "stale", needs_reads=True)

    def save_history(self, path: str | Path, *others: Traffic, key: Hashable = None) -> Path:
        """Write these calls and those of *others* as Jepsen's JSON, masked. *key* keeps one key's calls."""
        requests = [request for traffic in (self, *others) for request in traffic.requests]
        if key is not None:
            requests = [request for request in requests if getattr(request.input, "key", None) == key]
        Path(path).write_text(history_json(requests, self._found, self._masker()), encoding="utf-8")
        return Path(path)

    def _judge(
        self,
        others: Sequence[Traffic],
        check: Callable[[Sequence[Request]], Finding],
        mark: str,
        *,
        needs_reads: bool,
    ) -> None:
        __tracebackhide__ = True
        everyone = list(dict.fromkeys((self, *others)))
        recordings = [traffic._recording() for traffic in everyone]
        requests = [request for recording in recordings for request in recording.requests]
        finding = check(requests)
        culprits = {id(request) for request in finding.culprits}
        for traffic, recording in zip(everyone, recordings, strict=True):
            traffic._marks |= {request.at: mark for request in recording.requests if id(request) in culprits}
        self._check(
            verdicts.of_history(finding, recordings, self._masker, self._origin, needs_reads=needs_reads)
        )
        self._warn(undisturbed(requests, recordings[0].spans))

    def _recording(self) -> Recording:
        """Account for every call that has begun: inside the block, wait for those that are open."""
        with self._changed:
            numbers = range(self._begun)
            ended = min(self._ended, self._now())
        self._await(numbers, math.inf)
        with self._changed:
            requests = [self._finished[number] for number in numbers]
        spans = self._faults()
        return Recording(
            requests,
            self._began,
            ended,
            1 / self._pause_s,
            spans,
            tuple(self._events),
            tuple(self._late_successes),
            self.name,
        )

    def _settle(self, since: float) -> None:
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

    def _check(self, problem: str) -> None:
        __tracebackhide__ = True
        if problem:
            raise AssertionError(f"{self.name}: {problem}")

    def _schedule(self) -> None:
        """After a short stall of this process it catches up at twice the rate, so there is no burst."""
        due = time.monotonic() + self._pause_s
        earliest = due
        while not self._stop.wait(max(0.0, max(due, earliest) - time.monotonic())):
            now = time.monotonic()
            due = max(due + self._pause_s, now - _CATCH_UP_S)
            earliest = now + self._pause_s / 2
            with self._sending:
                if not self._is_paused:
                    self._send()

    def _now(self) -> float:
        """Unix time by a steady clock, because a step must not reorder the calls."""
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
        try:  # a daemon, because a call that hangs cannot be stopped and must not keep the process alive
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
        limit = self._now() - self._timeout_s
        for number, begun in list(itertools.takewhile(lambda item: item[1].at <= limit, self._open.items())):
            del self._open[number]
            self._finished[number] = replace(begun, took_s=self._timeout_s, error=_TIMED_OUT)

    def _await(self, numbers: range, limit_s: float) -> None:
        deadline = time.monotonic() + limit_s
        with self._changed:
            for number in numbers:
                while number not in self._finished:
                    if time.monotonic() >= deadline or (number >= self._begun and self._stop.is_set()):
                        return
                    self._changed.wait(0.05)  # nobody announces a timeout
                    self._expire()


def recording_since(traffic: Traffic, began: float) -> Recording:
    """Return a part of a running traffic for a verdict of its own, once its open calls have ended."""
    whole = traffic._recording()
    requests = [request for request in whole.requests if request.at >= began]
    spans = [span for span in whole.spans if span.ended_at >= began]
    return replace(whole, requests=requests, began=began, spans=spans)


def requests_since(traffic: Traffic, began: float) -> list[Request]:
    """Return the requests from a time until now, once they have all ended."""
    count = traffic._begun
    traffic._await(range(count), math.inf)
    return [request for request in traffic.requests[:count] if request.at >= began]


def pause(traffic: Traffic) -> None:
    """Begin no call from now on. Only `recording_since` a later `resume` has the full rate again."""
    with traffic._sending:
        traffic._is_paused = True


def resume(traffic: Traffic) -> float:
    """Go on after `pause`. Return a time that lies after each earlier call's start, and before the next."""
    with traffic._sending:
        traffic._is_paused = False
        return traffic._now()


@contextmanager
def paused(traffic: Traffic) -> Iterator[None]:
    """Let the open calls end, and make none during the block."""
    pause(traffic)
    try:
        requests_since(traffic, -math.inf)
        yield
    finally:
        resume(traffic)
