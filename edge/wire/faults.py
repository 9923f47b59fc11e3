"""Failure values passed through the engine.

A LocalFault is the gateway's own refusal of a request, for example because the request is invalid, a limit is
reached or the gateway is stopping. A RemoteFault is an upstream failure, and says whether failover is safe.
Their codes are closed sets, suitable for metric labels.
"""

from dataclasses import dataclass
from enum import StrEnum


@dataclass(frozen=True, slots=True)
class LocalFault:
    """The reason why the gateway rejects a client's request, with the data for its error response.

    code: the error code in snake_case, for error bodies and metric labels.
    why: a one-sentence message.
    param: the offending field, as in OpenAI errors.
    retry_after_s: the seconds for the Retry-After header of a 429 or 503.
    may_retry: if false, the response tells SDKs not to retry, and has no Retry-After header to sleep on.
    error_type: the `type` in the body, if not the usual one for the status.
    fields: further headers.
    """

    status: int
    code: str
    why: str
    param: str | None = None
    retry_after_s: int | None = None
    may_retry: bool = True
    error_type: str | None = None
    fields: tuple[tuple[bytes, bytes], ...] = ()


class Cause(StrEnum):
    """Why an upstream exchange failed."""

    NO_ENDPOINT = "no_endpoint"  # none healthy, or all tried
    FULL = "full"  # the cluster's connection limit or a local resource is exhausted
    REFUSED = "connect_failed"
    CONNECT_TIMEOUT = "connect_timeout"
    TLS = "tls_failed"
    FIRST_BYTE_TIMEOUT = "first_byte_timeout"
    IDLE_TIMEOUT = "idle_timeout"
    TOTAL_TIMEOUT = "total_timeout"
    FROZEN = "frozen"  # the server answers neither checks nor requests, and another one could serve a retry
    RESET = "reset"  # closed or reset before the response was complete
    PROTOCOL = "protocol"  # an invalid response
    UNSENT = "unsent"  # a trusted provider gateway reports that it forwarded nothing
    REJECTED = "rejected"  # the same, because it is full or does not accept this edge or candidate
    BUSY = "busy"  # the same, because its backend is at the ceiling that the request stated
    DECLINED = (
        "declined"  # the server refused without doing any work, and the operator allows another attempt
    )
    SPENDING_CAP = "spending_cap"  # the money for this third party, or the tenant's budget, is used up
    SPENDING_UNSAVED = "spending_unsaved"  # it has a cap, and the usage file cannot be written
    TENANT_CIRCUIT_OPEN = "tenant_circuit_open"  # the breaker is open for this tenant only
    TOO_LARGE = "response_too_large"


TIMEOUTS = frozenset(
    (Cause.CONNECT_TIMEOUT, Cause.FIRST_BYTE_TIMEOUT, Cause.IDLE_TIMEOUT, Cause.TOTAL_TIMEOUT)
)
UNAVAILABLE = frozenset(
    (
        Cause.NO_ENDPOINT,
        Cause.FULL,
        Cause.FROZEN,
        Cause.UNSENT,
        Cause.REJECTED,
        Cause.BUSY,
        Cause.DECLINED,
        Cause.SPENDING_CAP,
        Cause.SPENDING_UNSAVED,
        Cause.TENANT_CIRCUIT_OPEN,
    )
)


@dataclass(frozen=True, slots=True)
class RemoteFault:
    """An upstream failure.

    unsent: true if it is certain that no backend has worked on the request, so failover is safe.
    endpoint: "host:port" if one was chosen; for logs, never for clients.
    is_limited: true if a provider gateway rejected the request because of a rate or concurrency limit.
    is_unproven: true if a circuit breaker is open after failures that clients' requests may have caused, so
        the server is not proven to be down.
    is_circuit_open: true if a circuit breaker stopped the attempt, which says nothing about the cluster's
        other models.
    """

    cause: Cause
    unsent: bool
    endpoint: str | None = None
    is_limited: bool = False
    is_unproven: bool = False
    is_circuit_open: bool = False

    @property
    def status(self) -> int:
        """The HTTP status for the client: 504 for a timeout, 503 if no upstream was available, else 502."""
        if self.cause in TIMEOUTS:
            return 504
        return 503 if self.cause in UNAVAILABLE else 502


class End(StrEnum):
    """How a request ended."""

    COMPLETE = "complete"  # the whole response was written
    CLIENT_GONE = "client_gone"
    CLIENT_STALLED = "client_stalled"  # the client stopped reading and timed out
    UPSTREAM_BROKE = "upstream_broke"  # after the head was sent
    DRAINED = "drained"  # aborted at the drain deadline


def too_large(limit: int) -> LocalFault:
    why = f"The request body is larger than the gateway's limit of {limit} bytes."
    return LocalFault(413, "request_too_large", why)
