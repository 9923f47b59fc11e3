"""Limit failover to another candidate: by count and time for each request, and across all requests."""

import math
from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import Final

# Covers two failing providers; a third failure points to the gateway's own network.
MAX_ATTEMPTS: Final = 3
_MAX_SAVED_RETRIES: Final = 100


@dataclass(frozen=True, slots=True)
class AttemptBudget:
    """One request's failover budget.

    tried: the stable IDs of the candidates that have failed for the request, in order.
    max_attempts: the most attempts allowed, including the first.
    until: no attempt starts at or after this time, on the clock passed to `may_try`.
    """

    tried: tuple[str, ...] = ()
    max_attempts: int = MAX_ATTEMPTS
    until: float = math.inf

    def failed(self, stable_id: str) -> AttemptBudget:
        """Return a copy of the budget that records a failed attempt at the candidate *stable_id*."""
        return replace(self, tried=(*self.tried, stable_id))

    def renewed(self, forgiven: Collection[str], until: float) -> AttemptBudget:
        """Return the budget with a new deadline *until*, for a request that has waited in the queue.

        The *forgiven* candidates no longer count as failed, and may be tried again.
        """
        still_failed = tuple([each for each in self.tried if each not in forgiven])
        return replace(self, tried=still_failed, until=until)

    def may_try(self, now: float) -> bool:
        """Return whether another attempt is allowed."""
        return len(self.tried) < self.max_attempts and now < self.until


class RetryBudget:
    """Limit failovers across requests to a share of the traffic plus a minimum per second."""

    def __init__(self, percent: float, min_per_second: int) -> None:
        self._percent = percent
        self._min_per_second = min_per_second
        self._credit = 0.0  # in percent of one retry
        self._second = -1
        self._free = 0

    def count_request(self) -> None:
        self._credit = min(self._credit + self._percent, 100.0 * _MAX_SAVED_RETRIES)

    def take(self, now: float) -> bool:
        """Spend one retry, or return False if none is left."""
        if int(now) != self._second:
            self._second, self._free = int(now), self._min_per_second
        if self._free:
            self._free -= 1
        elif self._credit >= 100:
            self._credit -= 100
        else:
            return False
        return True
