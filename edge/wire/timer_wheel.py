"""A timer wheel for connection deadlines.

Every chunk extends a deadline, and few ever expire. So extending one only sets a number, which is checked
when its bucket comes up. Time advances only through the caller. A timer fires up to three ticks late and
never early.
"""

import logging
import math
from typing import Final

log = logging.getLogger(__name__)

TICK_S: Final = 0.05
NEVER: Final = math.inf


class Timer:
    """An object with a deadline. `deadline` may be assigned directly, but only to a later time or NEVER."""

    __slots__ = ("_bucket", "_scheduled_at", "deadline")

    def __init__(self) -> None:
        self.deadline = NEVER
        self._scheduled_at = NEVER
        self._bucket = 0

    def expire(self) -> None:
        """Act on the timeout. The timer wheel calls this when `deadline` passes, after resetting it."""
        raise NotImplementedError


class TimerWheel:
    """A scheduler for many timeouts, which groups timers into 50 ms buckets by deadline.

    `now` runs one such tick ahead of the clock, so that no timer fires early.
    """

    __slots__ = ("_buckets", "_next", "now")

    def __init__(self, now: float) -> None:
        self.now = now + TICK_S
        self._buckets: dict[int, set[Timer]] = {}
        self._next = int(now / TICK_S)

    def __len__(self) -> int:
        return sum(len(bucket) for bucket in self._buckets.values())

    def arm(self, timer: Timer, in_s: float) -> None:
        """Set *timer* to expire in *in_s* seconds, replacing its deadline."""
        deadline = timer.deadline = self.now + in_s
        if deadline < timer._scheduled_at:
            self._schedule(timer, deadline)

    def cancel(self, timer: Timer) -> None:
        """Cancel *timer* and drop the reference to it."""
        timer.deadline = timer._scheduled_at = NEVER
        bucket = self._buckets.get(timer._bucket)
        if bucket is not None:
            bucket.discard(timer)

    def advance(self, now: float, due_by: float = NEVER) -> None:
        """Update the time, fire the timers that were due by *due_by*, and reschedule the extended ones."""
        self.now = now + TICK_S
        due_by = min(now, due_by)
        last = int(due_by / TICK_S)
        while self._next <= last:
            due = self._buckets.pop(self._next, ())
            self._next += 1  # first, so that timers armed by callbacks land in a later bucket
            for timer in due:
                self._check(timer, due_by)

    def _check(self, timer: Timer, now: float) -> None:
        timer._scheduled_at = NEVER
        deadline = timer.deadline
        if deadline <= now:
            timer.deadline = NEVER
            try:
                timer.expire()
            except Exception:  # a bug in one request must not stop all timers
                log.exception("the handling of a deadline failed")
        elif deadline != NEVER:  # not `is`: compiled floats have no identity
            self._schedule(timer, deadline)

    def _schedule(self, timer: Timer, deadline: float) -> None:
        self.cancel(timer)
        timer.deadline = timer._scheduled_at = deadline
        timer._bucket = max(int(deadline / TICK_S) + 1, self._next)
        self._buckets.setdefault(timer._bucket, set()).add(timer)
