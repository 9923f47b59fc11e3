"""Decide whether a traffic's requests can prove anything. Each function returns what is missing, or ""."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from forge.api.observations import CRASH, NO_CALL, NO_INPUT, FaultSpan, Request, TimelineEvent

NO_REQUESTS = "no request has finished, so there is nothing to judge"
HOLD_LONGER = "hold the fault longer, for example with `wait`, or raise the rate"

MISTAKES = frozenset(
    {NO_CALL, NO_INPUT, "NameError", "UnboundLocalError", "AttributeError", "TypeError", "ImportError"}
    | {"ModuleNotFoundError", "SyntaxError", "NotImplementedError", "RecursionError", "UsageError", "Skipped"}
    | {"InvalidURL", "UnsupportedProtocol", "InvalidSchema", "MissingSchema"}
)
"""Errors that come from the test's own function, and never from the system under test."""

LIKELY_MISTAKES = MISTAKES | {
    *("KeyError", "IndexError", "ValueError", "ZeroDivisionError", "StopIteration", "RuntimeError"),
    *("FileNotFoundError", "gaierror"),
}
"""Errors that prove nothing unless the same function has also succeeded."""

_RATE_SHARE = 0.8
_RATE_SLACK_S = 0.5
"""A stall of this process for so long is no reason to distrust a short run."""


@dataclass(frozen=True, slots=True)
class Recording:
    """The requests of one traffic, and what happened to the lab meanwhile.

    began, ended: of the traffic, in Unix seconds. rate: the calls a second that the test asked for.
    late_successes: when calls that had timed out succeeded after all.
    """

    requests: Sequence[Request]
    began: float = -math.inf
    ended: float = math.inf
    rate: float = 0.0
    spans: Sequence[FaultSpan] = ()
    events: Sequence[TimelineEvent] = ()
    late_successes: Sequence[float] = ()

    @property
    def faults(self) -> list[FaultSpan]:
        """The faults that overlap the traffic."""
        return [span for span in self.spans if span.at <= self.ended and span.ending_at > self.began]


def missing_evidence(recording: Recording, mistakes: Collection[str] = MISTAKES) -> str:
    """The rule of every assertion: each fault took effect, lasted and met requests; nothing else broke."""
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
    sent = [request for request in recording.requests if request.was_sent]
    for span in recording.faults:
        if span.lapse:
            return f"`{span.text}` did not last: {span.lapse}"
        if span.in_effect_at == math.inf:
            return f"`{span.text}` never took effect"
        if not any(span.in_effect_at <= request.at < span.ending_at for request in sent):
            return f"no request was sent while `{span.text}` was in effect; {HOLD_LONGER}"
    return ""


def missed_rate(recording: Recording) -> str:
    """Report a rate of which less than four fifths were sent."""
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
