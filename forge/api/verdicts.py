"""The logic behind `Traffic`'s assertions on failures, latency and consistency.

Each check returns what is wrong with the recorded requests, or an empty string. Every check also applies
evidence.py, so none passes on requests that prove nothing.
"""

import math
import re
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from fractions import Fraction

from forge.api.bounds import MeasuredTime
from forge.api.evidence import (
    HOLD_LONGER,
    LIKELY_MISTAKES,
    Recording,
    missed_rate,
    missing_evidence,
    unobserved_fault,
)
from forge.api.history import Finding
from forge.api.observations import TIMED_OUT, FaultSpan, Request

_CAUSES_SHOWN = 5
_OPERATIONS_SHOWN = 40
_DETAIL_SHOWN = 500
_SHORTENED = re.compile(r"(?<!\S)\S*\.\.\.\S*")
_CONVINCING = 20
_HELD = "answered only after the restore"
_HELD_S = 1.0
"""The minimum seconds that a request must have been waiting when a fault's restore begins to count as hung.

A request that has waited less may merely be in flight.
"""
_EXPECT_RESTORE = "if the system is meant to recover only then, pass recovers_on_restore=True"

type Mask = Callable[[str], str]
type _Window = tuple[float, float]


def failures(
    recording: Recording, grace_s: float | None, masker: Callable[[], Mask], *, on_restore: bool = False
) -> str:
    """Return why the failed requests of a recording are not acceptable, or an empty string.

    If *grace_s* is None, no failure is allowed. Otherwise failures are allowed from a fault or restore until
    *grace_s* after it, provided that requests then recover. With *on_restore*, they are allowed for as long
    as a fault lasts. A recording with too little evidence is never acceptable.
    """
    requests = recording.requests
    if not on_restore:
        requests = with_held_as_failed(requests, recording.faults)
    has_allowance = on_restore or grace_s is not None
    windows = _windows(recording.spans, grace_s or 0.0, on_restore=on_restore) if has_allowance else []
    unexcused = [r for r in requests if not r.ok and not any(_covers(window, r) for window in windows)]
    if unexcused:
        where = f" outside the {grace_s or 0:g} s after a fault or restore" if has_allowance else ""
        when = _when(min(request.at for request in unexcused), recording.spans)
        why = causes(unexcused, masker())
        return f"{len(unexcused)} of {len(requests)} requests failed{where}{when}: {why}"
    problem = missing_evidence(recording) or missed_rate(recording)
    if problem:
        return problem
    if has_allowance and not any(
        start <= recording.ended and end >= recording.began for start, end in windows
    ):
        return "the assertion allows for a fault, but none was in effect during the traffic"
    for span in () if on_restore else recording.faults:
        problem = _no_failover(requests, span, recording.spans, grace_s or 0.0, masker)
        if problem:
            return problem
    failed = [request for request in requests if not request.ok]
    if not requests[-1].ok:
        why = causes(failed, masker())
        return f"the last request failed, so nothing shows that they recover; keep the traffic going: {why}"
    return ""


def _windows(spans: Sequence[FaultSpan], grace_s: float, *, on_restore: bool) -> list[_Window]:
    """Return the (start, end) Unix times between which requests may fail because of a fault.

    There is one window for each injection and one for each restore, both extended by *grace_s*. With
    *on_restore*, a single window covers the whole fault, plus *grace_s*.
    """
    windows = []
    for span in spans:
        if on_restore:
            windows.append((span.at, span.ended_at + grace_s))
            continue
        windows.append((span.at, span.in_effect_at + grace_s))
        if span.ending_at < math.inf:
            windows.append((span.ending_at, span.ended_at + grace_s))
    return windows


def _covers(window: _Window, request: Request) -> bool:
    start, end = window
    return request.ended_at >= start and request.at <= end


def _when(at: float, spans: Sequence[FaultSpan]) -> str:
    """Return a phrase that says how long after the latest fault or restore *at* was.

    A fault may take long to prepare, as a power loss does. For a time in the second half of that preparation,
    the phrase says how long before the fault's full effect it was.
    """
    for span in spans:
        if (span.at + span.in_effect_at) / 2 < at < span.in_effect_at:
            return f", the first {span.in_effect_at - at:.2f} s before `{span.text}` was in full effect"
    changes = [(span.at, span.text) for span in spans]
    changes += [(span.ending_at, f"restore {span.name}") for span in spans]
    earlier = [change for change in changes if change[0] <= at]
    if not earlier:
        return ""
    changed_at, text = max(earlier)
    return f", the first {at - changed_at:.2f} s after `{text}`"


def _slowest_during(requests: Sequence[Request], span: FaultSpan) -> float:
    return max((r.took_s for r in requests if r.ok and span.contains(r)), default=0.0)


def with_held_as_failed(requests: Sequence[Request], spans: Sequence[FaultSpan]) -> list[Request]:
    """Return the requests, with each success that hung until a fault's restore marked as failed.

    Such a request would have failed if the fault had lasted.
    """
    judged = list(requests)
    for span in spans:
        sent_by = span.ending_at - max(_HELD_S, 2 * _slowest_during(requests, span))
        for index, request in enumerate(judged):
            if request.ok and request.at < sent_by and request.ended_at > span.ending_at:
                judged[index] = replace(request, error=_HELD)
    return judged


def _no_failover(
    requests: Sequence[Request],
    span: FaultSpan,
    spans: Sequence[FaultSpan],
    grace_s: float,
    masker: Callable[[], Mask],
) -> str:
    """Return a message if requests did not recover while a fault lasted, or an empty string.

    If requests had recovered before an overlapping fault was restored, later failures are not blamed on this
    fault.
    """
    allowed_until = span.in_effect_at + grace_s
    slowest_s = _slowest_during(requests, span)
    restores = {other.ending_at for other in spans if allowed_until < other.ending_at < span.ending_at}
    failed: list[Request] = []
    for until in sorted({*restores, span.ending_at}):
        # The restore itself may break a request that is in flight, but not one that is overdue by then.
        failed = [
            r
            for r in requests
            if not r.ok and r.ended_at >= span.at and min(r.ended_at, r.at + slowest_s) < until
        ]
        answered = [r for r in requests if r.ok and r.at >= span.in_effect_at and r.ended_at <= until]
        if _has_recovered(answered, failed, allowed_until):
            return ""
    if not failed:
        return f"no request was answered while `{span.text}` lasted; {HOLD_LONGER}, or, {_EXPECT_RESTORE}"
    return (
        f"requests failed after `{span.text}`, and nothing shows that they recover while it lasts; "
        f"hold the fault longer or, {_EXPECT_RESTORE}: {causes(failed, masker())}"
    )


def _has_recovered(requests: Sequence[Request], failed: Sequence[Request], allowed_until: float) -> bool:
    """Whether enough successes follow the last failure to show that requests have recovered.

    A load balancer that still tries a dead server also ends on a success now and then. So the final run of
    successes must be over twice as long as any run between two failures, or have twenty successes.

    *allowed_until* is the end of the time in which failures are allowed. If a request failed, and no request
    was sent after that time, the final run also needs at least three successes.
    """
    outcomes = sorted([*((r.at, True) for r in requests if r.ok), *((r.at, False) for r in failed)])
    streak = 0
    longest_between = 0
    has_failed = False
    for _, ok in outcomes:
        if ok:
            streak += 1
            continue
        if has_failed:
            longest_between = max(longest_between, streak)
        has_failed = True
        streak = 0
    if has_failed and outcomes[-1][0] <= allowed_until:
        longest_between = max(longest_between, 1)
    return streak > 2 * longest_between or streak >= _CONVINCING


def successes(recording: Recording) -> str:
    """Check that no call succeeded, and that the calls are enough evidence of that.

    Returns an empty string if so, and otherwise the reason, such as the number of calls that succeeded.
    """
    count = sum(request.ok for request in recording.requests)
    if count:
        return f"{count} of {len(recording.requests)} requests succeeded"
    first_restore = min((span.ending_at for span in recording.faults), default=math.inf)
    late = sum(at < first_restore for at in recording.late_successes)
    if late:
        return f"{late} of {len(recording.requests)} requests timed out, but then succeeded; raise `timeout`"
    return missing_evidence(recording, LIKELY_MISTAKES) or missed_rate(recording)


def slowness(recording: Recording, bound_s: float, percentile: float) -> str:
    """Return why a latency percentile is not shown to be within its bound, or an empty string.

    The percentile is the nearest rank among the successes and the failures that took longer than the bound.
    A call that timed out counts as over any bound, because nothing shows when it would have ended.
    """
    requests = recording.requests
    succeeded = sum(request.ok for request in requests)
    if not succeeded:
        return "no request has succeeded, so there is nothing to judge"
    times = []
    for request in requests:
        if request.ok or request.took_s > bound_s:
            times.append(request.took_s)
        elif request.error == TIMED_OUT:
            times.append(math.inf)
    times.sort()
    # With floats, 99.9% of 41,000 is a little over 40,959, which would round up to the next rank.
    rank = math.ceil(len(times) * Fraction(str(percentile)) / 100)
    took_s = times[rank - 1]
    name = f"p{percentile:g} of {len(times)} requests"
    if took_s == math.inf:
        return (
            f"{name} timed out, so it may be over its bound of {bound_s:g} s; raise `timeout` to measure it"
        )
    violation = MeasuredTime(name, took_s, bound_s).violation
    problem = violation or missing_evidence(recording) or missed_rate(recording)
    if problem:
        return problem
    if 2 * succeeded <= len(requests):
        return f"only {succeeded} of {len(requests)} requests succeeded, so their latency says little"
    for span in recording.faults:
        if not any(r.ok and span.in_effect_at <= r.at < span.ending_at for r in requests):
            return (
                f"no request that met `{span.text}` succeeded, so the latency says nothing about that fault"
            )
    return ""


def of_history(
    finding: Finding,
    recordings: Sequence[Recording],
    masker: Callable[[], Mask],
    origin: float | None = None,
    *,
    needs_reads: bool = False,
) -> str:
    """Return the failure message for a lost-write or linearizability check, or "" if the check passes.

    A counter-example is listed with times in seconds since *origin*. If there is no counter-example, the
    recordings must still show that every fault was tested.
    """
    if finding.verdict != "violated":
        missing = next(filter(None, map(missing_evidence, recordings)), "")
        if missing:
            return missing
        if finding.reason:
            requests = recordings[0].requests
            why = "" if any(r.ok for r in requests) else f": {causes(requests, masker())}"
            return f"undecided: {masker()(finding.reason)}{why}"
        return unobserved_fault(recordings, needs_reads=needs_reads)
    mask = masker()
    began = origin or min(recording.began for recording in recordings)
    senders = {}
    for recording in recordings:
        senders.update(dict.fromkeys(map(id, recording.requests), recording.name))
    lines = [
        mask(finding.reason)
        + _when(min(r.at for r in finding.culprits or finding.requests), recordings[0].spans)
    ]
    for request in finding.requests[:_OPERATIONS_SHOWN]:
        result = f"returned {request.value!r}" if request.ok else f"{request.outcome}: {request.error}"
        text = summary(f"{request.input!r} {result}", mask)
        if len(recordings) > 1:
            text = f"{senders[id(request)]}: {text}"
        lines.append(f"  {request.at - began:.3f} to {request.ended_at - began:.3f} s  {text}")
    if len(finding.requests) > _OPERATIONS_SHOWN:
        lines.append(f"  and {len(finding.requests) - _OPERATIONS_SHOWN} more")
    return "\n".join(lines)


def causes(failed: Sequence[Request], mask: Mask) -> str:
    """Return one line with the five commonest error types of the requests, with counts and messages."""
    first = {request.error: request for request in reversed(failed)}
    counts = Counter(request.error for request in failed).most_common(_CAUSES_SHOWN)
    return "; ".join(f"{count} x {cause(first[error], mask)}" for error, count in counts)


def cause(request: Request, mask: Mask) -> str:
    return f"{request.error}: {summary(request.detail, mask)}" if request.detail else request.error


def summary(text: str, mask: Mask) -> str:
    """Return the first line of a text, masked and cut to length.

    Words that pytest has shortened are removed, because the mask does not recognize half a secret.
    """
    return _SHORTENED.sub("...", mask(text).strip().partition("\n")[0])[:_DETAIL_SHOWN]
