"""Retry the routing of queued requests on a timer, and sooner when a request of this process ends."""

import asyncio
import math
from collections.abc import Callable
from typing import Final

from edge.routing.balancing.load import Load
from edge.routing.balancing.queue import FairQueue

# Nothing reports a slot that another worker or edge frees, or a new overlay.
_POLL_S: Final = 0.05
# A freed slot stays empty for up to this share of its request's duration. Otherwise the process that holds
# the slots would refill each at once, and the queues of the others would never move.
_YIELD_SHARE: Final = 0.02


class QueueScheduler:
    """A filter's request queue, with the timer that serves it. Both survive reloads.

    *draw* returns a random number from 0 to 1.
    """

    def __init__(self, load: Load, now: Callable[[], float], draw: Callable[[], float]) -> None:
        self.queue = FairQueue()
        self._load, self._now, self._draw = load, now, draw
        self._timer: asyncio.TimerHandle | None = None
        self._due_at = math.inf

    def watch(self) -> None:
        """Start the timer that routes queued requests until the queue is empty.

        Call this after queueing a request.
        """
        self._load.on_room = self._on_room
        if self._timer is None:
            self._serve_within(_POLL_S * (0.5 + self._draw()))

    def _on_room(self, duration_s: float) -> None:
        self._serve_within(_YIELD_SHARE * duration_s)

    def _serve_within(self, seconds: float) -> None:
        due_at = self._now() + seconds
        if due_at < self._due_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._due_at = asyncio.get_running_loop().call_later(seconds, self._serve), due_at

    def _serve(self) -> None:
        self._timer, self._due_at = None, math.inf
        try:
            self.queue.serve(self._now())
        finally:
            if self.queue.length:
                self.watch()
            else:
                self._load.on_room = None
