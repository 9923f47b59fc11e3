"""Event loop services shared by all connections: timers, the Date header and busy polling."""

import asyncio
import time
from typing import Final

from edge.wire.body_memory import BodyMemory
from edge.wire.encoder import date
from edge.wire.timer_wheel import TICK_S, TimerWheel

_PAUSE_S: Final = 0.5


class Dispatcher:
    """The running event loop with its timer wheel.

    bodies: counts the bytes of the request bodies that all listeners hold in memory.
    reads: counts socket reads, to detect traffic.
    busy_polling: poll instead of sleeping while there is traffic; may be changed at any time.
    is_polling: true while the event loop is busy-polling.
    """

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.now = self.loop.time
        self.wheel = TimerWheel(self.now())
        self.bodies = BodyMemory()
        self.reads = 0
        self.busy_polling = False
        self.is_polling = False
        self._reads_before = 0
        self._ticking: asyncio.TimerHandle | None = None
        self._date = (0, b"")
        self._ticked_at = self.now()

    def start_timers(self) -> None:
        self._tick()

    def stop_timers(self) -> None:
        if self._ticking is not None:
            self._ticking.cancel()

    def date(self) -> bytes:
        """Return the Date header value, cached per second."""
        wall_s = int(time.time())
        if self._date[0] != wall_s:
            self._date = (wall_s, date(wall_s))
        return self._date[1]

    def _tick(self) -> None:
        """Advance the timers and update busy polling.

        The loop runs timers before I/O. So a deadline that passed during a pause of the process waits for the
        next tick, by when pending input has been read.
        """
        now = self.now()
        was_paused = now - self._ticked_at > _PAUSE_S
        self.wheel.advance(now, self._ticked_at if was_paused else now)
        self._ticked_at = now
        self._ticking = self.loop.call_later(TICK_S, self._tick)
        was_polling = self.is_polling
        self.is_polling = self.busy_polling and self.reads != self._reads_before
        self._reads_before = self.reads
        if self.is_polling and not was_polling:
            self._poll()

    def _poll(self) -> None:
        """Busy-poll: reschedule this call, so that the event loop does not sleep while there is traffic.

        Waking a sleeping loop costs more than a request.
        """
        if self.is_polling:
            self.loop.call_soon(self._poll)
