"""Classify each attempt's outcome as evidence of its server's health. See docs/architecture/server-health.md.

`edge.routing.health.server_health` and the circuit breaker both read these results. Whether the failed
request itself moves to another candidate is decided in `edge.filters.grid_route.failover`.
"""

from dataclasses import dataclass
from email.utils import mktime_tz, parsedate_tz
from typing import Final, Literal

from edge.chain import Exchange, Reply
from edge.money.tokens.token_usage import UsageReader
from edge.routing.health.error_text import event_result, status_result
from edge.routing.health.server_health import BRIEFLY_S, Result
from edge.wire.errors import LONGEST_RETRY_S
from edge.wire.faults import Cause, End

_MAX_RETRY_AFTER_S: Final = 300.0


@dataclass(frozen=True, slots=True)
class FailurePolicy:
    """The reaction to one kind of failure.

    result: the evidence of the server's health; None if the failure is no evidence.
    breaker: whose circuit the failure counts towards. It is the tenant's if a request could have caused it.
    is_local: True if a gateway turned the attempt away without trying to reach the backend, so failing over
        costs no retry budget.
    """

    result: Result | None = None
    breaker: Literal["cluster", "tenant"] | None = None
    is_local: bool = False


_UNREACHABLE: Final = FailurePolicy(Result.UNREACHABLE, "cluster")
_SILENCE: Final = FailurePolicy(Result.SILENCE, "tenant")
_ERROR: Final = FailurePolicy(Result.ERROR, "tenant")

BY_CAUSE: Final = {
    Cause.REFUSED: _UNREACHABLE,
    Cause.CONNECT_TIMEOUT: _UNREACHABLE,
    Cause.TLS: _UNREACHABLE,
    Cause.NO_ENDPOINT: FailurePolicy(Result.UNREACHABLE, "cluster", is_local=True),
    Cause.FULL: FailurePolicy(is_local=True),
    Cause.BUSY: FailurePolicy(is_local=True),
    Cause.DECLINED: FailurePolicy(),  # judged by the refusal itself
    Cause.SPENDING_CAP: FailurePolicy(is_local=True),
    Cause.SPENDING_UNSAVED: FailurePolicy(is_local=True),
    Cause.TENANT_CIRCUIT_OPEN: FailurePolicy(is_local=True),
    Cause.UNSENT: FailurePolicy(breaker="cluster"),
    Cause.REJECTED: FailurePolicy(Result.NOT_READY),
    Cause.FIRST_BYTE_TIMEOUT: _SILENCE,
    Cause.TOTAL_TIMEOUT: _SILENCE,
    Cause.IDLE_TIMEOUT: _SILENCE,
    Cause.FROZEN: FailurePolicy(Result.NOT_READY, "cluster"),  # unanswered checks have confirmed it
    Cause.RESET: _ERROR,
    Cause.PROTOCOL: _ERROR,
    Cause.TOO_LARGE: FailurePolicy(),
}


def final_result(exchange: Exchange) -> Result | None:
    """Classify the request's last attempt for server health; None if it is no evidence either way."""
    fault, status = exchange.fault, exchange.status
    answer = _answer_so_far(exchange)
    if answer is not None and answer.has_failed:
        return event_result(answer.error)
    has_begun = exchange.sent_bytes > 0 if answer is None else answer.has_begun
    if fault is not None:
        result = BY_CAUSE[fault.cause].result
        if result is Result.SILENCE and has_begun and status is not None and status < 300:
            return None if fault.cause is Cause.TOTAL_TIMEOUT else Result.ERROR
        return result
    if exchange.refusal is not None:
        return None
    if status is not None and status >= 300:
        return status_result(status, exchange.excerpt)
    if not has_begun and exchange.end is End.CLIENT_GONE:
        return Result.ABANDONED if exchange.is_forwarded else None
    if not has_begun and answer is not None and exchange.first_event_at is not None:
        return Result.ERROR if exchange.end is End.COMPLETE else None  # a stream of nothing but comments
    return None if status is None else Result.SUCCESS


def has_begun_well(exchange: Exchange) -> bool:
    """Return whether a stream began with an actual answer, rather than an error or a comment.

    This is also true for a response that is not read as a model's answer.
    """
    answer = _answer_so_far(exchange)
    return answer is None or (answer.has_begun and not answer.has_failed)


def _answer_so_far(exchange: Exchange) -> UsageReader | None:
    """Return the parser that follows a model's 2xx response, after it has read all bytes so far.

    Returns None for any other response.
    """
    answer = exchange.usage
    if answer is None or exchange.observer is None:
        return None
    answer.catch_up()
    return answer


def parse_retry_after(value: bytes, now: float) -> float | None:
    """Convert a Retry-After value to seconds, limited to 1-300; None if it is invalid.

    *now* is in Unix seconds, and is used if the value is a date.
    """
    try:
        date = parsedate_tz(value.decode())
        seconds = float(value) if date is None else mktime_tz(date) - now
    except ValueError, OverflowError:
        return None
    return min(seconds, _MAX_RETRY_AFTER_S) if seconds > BRIEFLY_S else BRIEFLY_S


def discourage_long_retry(reply: Reply, now: float) -> None:
    """Set `x-should-retry: false` if the upstream's Retry-After is long, so that SDKs do not wait.

    *now* is in Unix seconds.
    """
    wait_s = parse_retry_after(reply.get(b"retry-after") or b"", now)
    if wait_s is not None and wait_s > LONGEST_RETRY_S:
        reply.set(b"x-should-retry", b"false")
