"""Check that the recorded requests of a fault test are enough to prove anything.

For example, a test proves nothing if no request was sent during its fault. Each function returns a message
that says what is missing, or "" if nothing is.
"""

import math
from collections.abc import Collection, Sequence

from forge.api.history import CompareAndSet, Read
from forge.api.observations import (
    CRASH,
    NO_AWAIT,
    NO_CALL,
    NO_INPUT,
    RETURNED_FALSE,
    FaultSpan,
    Request,
    TimelineEvent,
)
from praxis_frozen import Frozen

NO_REQUESTS = "no request has finished, so there is nothing to judge"
HOLD_LONGER = "hold the fault longer, for example with `wait`, or raise the rate"

MISTAKES = frozenset(
    {NO_AWAIT, NO_CALL, NO_INPUT}
    | {"NameError", "UnboundLocalError", "AttributeError", "TypeError", "ImportError"}
    | {"ModuleNotFoundError", "SyntaxError", "NotImplementedError", "RecursionError", "UsageError", "Skipped"}
    | {"InvalidURL", "UnsupportedProtocol", "InvalidSchema", "MissingSchema"}
)
"""The request errors, such as NameError, that are taken for a bug in the test's own function.

Every assertion fails on a traffic with such a request, since the error says nothing about the system under
test.
"""

LIKELY_MISTAKES = MISTAKES | {
    *("KeyError", "IndexError", "ValueError", "ZeroDivisionError", "StopIteration", "RuntimeError"),
    *("FileNotFoundError", "gaierror"),
}
"""The request errors that may be a bug in the test's own function, such as KeyError.

`assert_no_successes` does not accept them as failures of the system under test.
"""

_RATE_SHARE = 0.8
_RATE_SLACK_S = 0.5
"""Seconds left out of the elapsed time when checking the rate, to forgive a short stall."""
_SLOW_S = 0.25
_SLOW_FACTOR = 4
"""How many times slower than the quickest call a call must be to count as disturbed by a fault.

It must also take longer than `_SLOW_S`.
"""


class Recording(Frozen):
    """The requests that one `Traffic` has made, with the faults and events of the lab meanwhile.

    Attributes:
        began, ended: When the traffic began and ended, in Unix seconds.
        rate: The calls a second that the test asked for.
        late_successes: The times at which calls that had timed out succeeded after all.
    """

    requests: Sequence[Request]
    began: float = -math.inf
    ended: float = math.inf
    rate: float = 0.0
    spans: Sequence[FaultSpan] = ()
    events: Sequence[TimelineEvent] = ()
    late_successes: Sequence[float] = ()
    name: str = ""

    @property
    def faults(self) -> list[FaultSpan]:
        """The faults that overlap the traffic."""
        return [span for span in self.spans if span.at <= self.ended and span.ending_at > self.began]


def missing_evidence(recording: Recording, mistakes: Collection[str] = MISTAKES) -> str:
    """Return why a recording cannot support an assertion, or an empty string if it can.

    Every assertion requires that each fault took effect, lasted and met requests, that no service crashed,
    and that no call raised one of *mistakes*.
    """
    if not recording.requests:
        return NO_REQUESTS
    for event in recording.events:
        if event.lane == CRASH and event.at >= recording.began and event.at - event.took_s <= recording.ended:
            return f"{event.text}, so the requests did not meet the lab that the test describes"
    for request in recording.requests:
        if request.error in mistakes:
            return (
                f"a call ended with `{request.error}`, which points to a mistake in the function and says "
                "nothing about the system; if the system caused it, catch it and return False"
            )
    sent_at = [request.at for request in recording.requests if request.was_sent]
    for span in recording.faults:
        missing = missing_fault_evidence(span, sent_at)
        if missing:
            return missing
    return ""


def missing_fault_evidence(span: FaultSpan, sent_at: Collection[float]) -> str:
    """Return why requests sent at the times *sent_at* did not test a fault, or "" if they did.

    The fault must have taken effect, lasted, met at least one request, and had something to act on.
    """
    if span.lapse:
        return f"`{span.text}` did not last: {span.lapse}"
    if span.in_effect_at == math.inf:
        return f"`{span.text}` never took effect"
    if not any(span.in_effect_at <= at < span.ending_at for at in sent_at):
        return f"no request was sent while `{span.text}` was in effect; {HOLD_LONGER}"
    if span.idle:
        return f"undecided: `{span.text}` had nothing to act on: {span.idle}"
    return ""


def spared_client(recording: Recording) -> str:
    """Return a message if a fault missed the test's own client, so that its successes prove nothing.

    That does not concern lost writes or linearizability, for which a client stays connected on purpose.
    """
    return next((f"undecided: {span.spared_client}" for span in recording.faults if span.spared_client), "")


def unobserved_fault(recordings: Sequence[Recording], *, needs_reads: bool) -> str:
    """Return a message if there is a fault during and after which no call succeeded, and otherwise "".

    A history checker accepts every failed call, so a client that never reconnects would otherwise pass all
    faults. With *needs_reads*, only a successful Read or CompareAndSet counts.
    """
    succeeded = []
    for recording in recordings:
        succeeded += [request for request in recording.requests if request.ok]
    if needs_reads:
        succeeded = [request for request in succeeded if isinstance(request.input, Read | CompareAndSet)]
    last_success = max((request.at for request in succeeded), default=-math.inf)
    call = "read" if needs_reads else "call"
    for recording in recordings:
        for span in recording.faults:
            if last_success < span.in_effect_at:
                return (
                    f"no {call} succeeded during or after `{span.text}`, so the history says nothing about "
                    "it; keep the traffic going until the system answers, with a client that reconnects"
                )
    return ""


def undisturbed(requests: Sequence[Request], spans: Sequence[FaultSpan]) -> str:
    """Return a warning if the faults neither failed nor slowed down any request, and otherwise "".

    All requests from the start of the first fault on are examined. There is no warning if no fault overlaps
    the requests.
    """
    if not requests:
        return ""
    began = min(request.at for request in requests)
    ended = max(request.ended_at for request in requests)
    faults = [span for span in spans if span.at <= ended and span.ending_at > began]
    if not faults:
        return ""
    first_fault = min(span.at for span in faults)
    slow_s = max(_SLOW_S, _SLOW_FACTOR * min(request.took_s for request in requests))
    for request in requests:
        is_mismatch = isinstance(request.input, CompareAndSet) and request.error == RETURNED_FALSE
        has_failed = not request.ok and not is_mismatch
        if request.ended_at >= first_fault and (has_failed or request.took_s > slow_s):
            return ""
    return (
        "no fault disturbed any call, so the system may never have failed over; "
        "aim at its leader, and hold each fault until a new leader has taken writes"
    )


def missed_rate(recording: Recording) -> str:
    """Return a message if a traffic sent under 80% of the calls that its rate asks for, or else ""."""
    if not recording.rate:
        return ""
    elapsed_s = recording.ended - recording.began
    sent = sum(request.was_sent for request in recording.requests)
    refused = len(recording.requests) - sent
    due = max(len(recording.requests), (elapsed_s - _RATE_SLACK_S) * recording.rate)
    if sent >= _RATE_SHARE * math.floor(due):
        return ""
    cause = "this process could not keep up; lower the rate"
    if refused:
        cause = f"{refused} calls were not sent because earlier ones still ran; raise `concurrency`"
    reached = sent / max(elapsed_s, due / recording.rate)
    return f"the rate was {reached:.3g} requests a second instead of {recording.rate:g}: {cause}"
