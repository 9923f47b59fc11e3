"""Decide which API errors to retry, and for how long."""

import json
import random
import threading
import time
from contextlib import suppress

from kubernetes.client import ApiException

from forge.plan.interfaces.progress import Cancel
from praxis_frozen import Frozen

WRITE_BUDGET_S = 120.0
"""How long failed writes are retried, in seconds. An admission webhook can take a minute to start."""
_SCHEMA_ERRORS = ("typed patch object", "field not declared in schema", "failed to create manager")
_ADMIN_REFUSED = 'User "kubernetes-admin" cannot'
"""Text that identifies a transient 403 from an API server that has just restarted.

The server refuses even the admin until it has loaded the RBAC roles.
"""
_NO_DEFAULT_ACCOUNT = 'serviceaccount "default" not found'
"""Text that identifies a transient 403 for a pod in a namespace that was just created.

A controller creates the default ServiceAccount a moment after the namespace.
"""
_FIRST_DELAY_S = 0.1
_MAX_DELAY_S = 5.0
MIN_ATTEMPTS = 4
"""The minimum number of attempts for a request to an API server that is up but overloaded.

They are made even if the time for retries is over, because a single timeout can use up all of it. A
RetryBudget of zero seconds still allows no retry.
"""


class ApiFailure(Frozen):
    """A failed request to the Kubernetes API.

    Attributes:
        status: The HTTP status, or 0 if there was no response.
        reason: The `reason` of the API's Status object, such as `Conflict`.
        connected: False if no connection to the server could be made.
    """

    status: int
    message: str
    reason: str = ""
    retry_after_s: float = 0.0
    connected: bool = True

    @classmethod
    def from_response(cls, error: ApiException) -> ApiFailure:
        body = error.body or ""
        message, reason = body[:300].strip().partition("\n")[0] or f"HTTP {error.status}", ""
        with suppress(ValueError, AttributeError):
            status = json.loads(body)
            message, reason = str(status.get("message") or message), str(status.get("reason") or "")
        delay = (error.headers or {}).get("Retry-After", "")
        return cls(error.status, message, reason, float(delay) if delay.isdecimal() else 0.0)

    @property
    def is_transient(self) -> bool:
        if self.status in (0, 429, 502, 503, 504):
            return True
        if self.status == 500:  # server-side apply reports schema violations as 500 too
            return not any(text in self.message for text in _SCHEMA_ERRORS)
        if self.status == 409:  # a concurrent write, unless a delete's precondition failed
            return self.reason in ("Conflict", "AlreadyExists") and "Precondition" not in self.message
        transient = ("being terminated", _ADMIN_REFUSED, _NO_DEFAULT_ACCOUNT)
        return self.status == 403 and any(text in self.message for text in transient)


class RetryBudget:
    """Allow retries until no request has succeeded for *seconds*. Parallel requests share one budget."""

    def __init__(self, seconds: float, cancel: Cancel | None = None) -> None:
        self.cancel = threading.Event() if cancel is None else cancel
        self._seconds = seconds
        self.reset()

    def reset(self) -> None:
        self._deadline = time.monotonic() + self._seconds

    def back_off(self, attempt: int, failure: ApiFailure | None = None) -> bool:
        """Sleep before a retry, and return whether the retry may go ahead.

        The result is False on cancellation, or if the budget's time is up. But while the server accepts
        connections, a budget above zero allows at least MIN_ATTEMPTS attempts. *attempt* is the number of the
        failed attempt, from 1.
        """
        remaining = self._deadline - time.monotonic()
        if self._seconds and failure and failure.connected and attempt < MIN_ATTEMPTS:
            remaining = max(remaining, _MAX_DELAY_S)
        at_least_s = failure.retry_after_s if failure else 0.0
        jitter = random.uniform(0.5, 1)  # noqa: S311 - not a secret
        delay = max(at_least_s, min(_MAX_DELAY_S, _FIRST_DELAY_S * 2 ** (attempt - 1)) * jitter)
        return remaining > 0 and not self.cancel.wait(min(delay, remaining))
