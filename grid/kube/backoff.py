"""Exponential backoff for API retries: a random delay below a limit that doubles from 1 s to 30 s."""

from collections.abc import Callable
from dataclasses import dataclass, field

FIRST_S = 1.0
CAP_S = 30.0


@dataclass(slots=True)
class Backoff:
    """Retry delays with full jitter, so clients do not all reconnect at once. `random` returns 0..1.

    Source: Brooker 2015, "Exponential Backoff And Jitter".
    """

    random: Callable[[], float]
    first_s: float = FIRST_S
    cap_s: float = CAP_S
    _failures: int = field(default=0, init=False)

    def next_delay(self, retry_after_s: float | None = None) -> float:
        """Record a failure and return the seconds to wait, honouring Retry-After up to the cap."""
        ceiling = min(self.cap_s, self.first_s * float(2 ** min(self._failures, 16)))
        self._failures += 1
        return max(ceiling * self.random(), min(retry_after_s or 0.0, self.cap_s))

    def reset(self) -> None:
        self._failures = 0
