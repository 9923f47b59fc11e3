"""Limit a request's failover attempts by count and time. Only attempts that sent nothing fail over."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import Final

# Covers two failing providers; a third failure points to the gateway's own network.
MAX_ATTEMPTS: Final = 3


@dataclass(frozen=True, slots=True)
class AttemptBudget:
    """One request's failover budget.

    tried: stable IDs, in the order they failed.
    max_attempts: includes the first attempt.
    until: no attempt starts at or after this time, on the clock passed to `may_try`.
    """

    tried: tuple[str, ...] = ()
    max_attempts: int = MAX_ATTEMPTS
    until: float = math.inf

    def failed(self, stable_id: str) -> AttemptBudget:
        """Return the budget after one more failure."""
        return replace(self, tried=(*self.tried, stable_id))

    def may_try(self, now: float) -> bool:
        """Return whether another attempt is allowed."""
        return len(self.tried) < self.max_attempts and now < self.until
