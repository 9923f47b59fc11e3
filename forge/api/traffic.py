"""Call a function at a fixed rate while faults are injected, and assert on the results."""

import math
from collections.abc import AsyncIterable, Awaitable, Callable, Hashable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Self

from forge.api import verdicts
from forge.api.bounds import Duration, invalid, seconds
from forge.api.calls import function_name
from forge.api.evidence import Recording, spared_client, undisturbed
from forge.api.history import Finding, check_no_lost_writes, history_json
from forge.api.history.linearizability import BUDGET, check_linearizable
from forge.api.observations import (
    FaultSpan,
    Request,
    TimelineEvent,
)
from forge.api.sender import Sender
from forge.api.spans import spans_from_events

MAX_RATE = 1000


class Traffic:
    """Calls a function from threads for the length of a `with` block. `Lab.traffic` makes one.

    Calls begin on schedule, however slow earlier ones are. A call fails if it raises, takes longer than
    *timeout*, or returns False, an HTTP response with a 5xx status or a failed `CompletedProcess`. One that
    is due while *concurrency* others still run fails as `not sent`.
    All `async` functions run on one event loop, so they can share a client, and must not block.

    With *inputs*, each call gets the next of them, and the traffic ends with the last. The outcome of a call
    that fails is unknown, unless it returned False or raised one of the *no_effect* exceptions.

    No assertion passes without evidence. Each assertion also fails if a fault during the traffic met no
    request or lost its effect, if a service crashed, or if the function has a mistake such as a NameError.
    The assertions on failures, successes and latency also fail if less than 80% of the rate was sent, or if a
    network fault without *peers* spared the test's own connection to its target.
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
        timeout_s = seconds(timeout, "timeout")
        self._sender = Sender(
            self.name, call, inputs, no_effect, rate=rate, timeout_s=timeout_s, concurrency=concurrency
        )
        self._events = events
        self._masker = masker
        self._faults = faults or (lambda: spans_from_events(self._events))
        self._origin = origin  # where the timeline's axis begins
        self._warn = warn
        self._found: list[object] | None = None
        self._marks: dict[float, str] = {}  # by the start of a request, what a checker found wrong with it

    def __enter__(self) -> Self:
        self._sender.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        """Stop sending, and wait for open calls to finish or time out, except after Ctrl-C."""
        self._sender.stop()
        if kind is None or issubclass(kind, Exception):
            self._sender.await_open_calls()

    @property
    def is_running(self) -> bool:
        """Whether the `with` block is open."""
        return self._sender.is_running

    @property
    def requests(self) -> tuple[Request, ...]:
        """The calls that have finished or timed out, oldest first."""
        return self._sender.requests

    @property
    def failures(self) -> tuple[Request, ...]:
        """The requests that failed."""
        return tuple(request for request in self.requests if not request.ok)

    def wait(self, requests: int, *, at_most: Duration | None = None) -> None:
        """Wait until *requests* more calls have begun, and each has finished or timed out.

        It returns earlier, without an error, after *at_most* or when the traffic's inputs run out.
        """
        if not self.is_running:
            raise invalid(f"the traffic {self.name} is not running", "call `wait` inside its `with` block")
        self._sender.await_next(requests, math.inf if at_most is None else seconds(at_most, "at_most"))

    def assert_no_failures(
        self, *, except_within: Duration | None = None, recovers_on_restore: bool = False
    ) -> None:
        """Fail if a request failed, or if no request succeeded while one of the faults lasted.

        *except_within* allows failures from the start of each fault or restore until this long after it is
        complete. Requests must then succeed again while the fault still lasts.

        *recovers_on_restore* expects no failover: requests may fail or hang for as long as a fault lasts, and
        must succeed afterwards.
        """
        __tracebackhide__ = True
        grace_s = None if except_within is None else seconds(except_within, "except_within")
        recording = self._recording()
        problem = verdicts.failures(recording, grace_s, self._masker, on_restore=recovers_on_restore)
        self._check(problem or spared_client(recording))

    def assert_no_successes(self) -> None:
        """Fail if a request succeeded.

        A call that succeeds after its timeout counts too, unless the restore of a fault had begun by then. An
        error such as KeyError or ValueError also fails the assertion, because it points to a mistake in the
        test's function.
        """
        __tracebackhide__ = True
        recording = self._recording()
        self._check("; ".join(filter(None, (verdicts.successes(recording), spared_client(recording)))))

    def assert_latency(self, within: Duration, *, percentile: float = 100) -> None:
        """Fail if this percentile of the requests' latencies is above *within*.

        A timeout counts as a slow request, and quick failures are left out. Over half of the requests must
        have succeeded, and one during each fault.
        """
        __tracebackhide__ = True
        if not 0 < percentile <= 100:
            raise invalid(f"percentile={percentile!r} is out of range", "write one such as 50, 99 or 100")
        recording = self._recording()
        problem = verdicts.slowness(recording, seconds(within, "within"), percentile)
        self._check(problem or spared_client(recording))

    def assert_no_lost_writes(
        self, found: Iterable[object], *others: Traffic, allow_duplicates: bool = False
    ) -> None:
        """Fail if a value that a successful call wrote is missing from *found*.

        The values are the inputs of this traffic and of *others*. Read *found* from the system after the
        traffic has ended and the system has settled. It also fails if `check_no_lost_writes` is undecided, as
        for a value that nobody sent or that was found twice.
        """
        __tracebackhide__ = True
        if any(traffic.is_running for traffic in (self, *others)):
            raise invalid(f"the traffic {self.name} is still running", "read the writes back after its block")
        # PyMongo's async cursor iterates as if it were empty, so every write would seem to be lost.
        if isinstance(found, AsyncIterable | Awaitable):
            what = f"the {type(found).__name__} with the values that were found has not been awaited"
            raise invalid(what, "read it into a list first, with `lab.run_async`")
        self._found = list(found)
        check = partial(check_no_lost_writes, found=self._found, allow_duplicates=allow_duplicates)
        self._judge(others, check, "lost", needs_reads=False)

    def assert_linearizable(self, *others: Traffic, initial: object = None, budget: int = BUDGET) -> None:
        """Fail unless these calls and those of *others* are linearizable, with each key as a register.

        The inputs must be Read, Write or CompareAndSet. It also fails if `check_linearizable` is undecided.
        """
        __tracebackhide__ = True
        if others and any(traffic.is_running for traffic in (self, *others)):
            raise invalid(f"the traffic {self.name} is still running", "check several after their blocks")
        check = partial(check_linearizable, initial=initial, budget=budget)
        self._judge(others, check, "stale", needs_reads=True)

    def save_history(self, path: str | Path, *others: Traffic, key: Hashable = None) -> Path:
        """Write the calls of this traffic and of *others* as a Jepsen history in JSON, and return the path.

        Secrets are masked. With *key*, only the operations on that key are written.
        """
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
        recording = self._sender.recording()
        spans = self._faults()
        return replace(recording, name=self.name, spans=spans, events=tuple(self._events))

    def _check(self, problem: str) -> None:
        __tracebackhide__ = True
        if problem:
            raise AssertionError(f"{self.name}: {problem}")


def sender_of(traffic: Traffic) -> Sender:
    """Return the `Sender` that makes a traffic's calls, for Forge's own timeline and sweep."""
    return traffic._sender


def recording_since(traffic: Traffic, began: float) -> Recording:
    """Return the recording of a running traffic from *began* on, once its open calls have ended."""
    whole = traffic._recording()
    requests = [request for request in whole.requests if request.at >= began]
    spans = [span for span in whole.spans if span.ended_at >= began]
    return replace(whole, requests=requests, began=began, spans=spans)
