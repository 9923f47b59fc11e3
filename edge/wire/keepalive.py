"""The timer that notices when a client's event stream has been silent for too long."""

from collections.abc import Callable
from typing import Final

from edge.wire.timer_wheel import Timer, TimerWheel

COMMENT: Final = b": keep-alive\n\n"
# The number of checks per interval. Checking now and then is cheaper than resetting a timer for each event.
_LOOKS: Final = 3


class SilenceTimer(Timer):
    """A timer that calls *on_silence* each time that a stream has been silent for *interval_s*.

    Silent means that *sent_bytes* has not grown. It checks three times per interval, so a call may come up to
    a third of that early.
    """

    def __init__(
        self,
        wheel: TimerWheel,
        interval_s: float,
        sent_bytes: Callable[[], int],
        on_silence: Callable[[], None],
    ) -> None:
        Timer.__init__(self)
        self._wheel = wheel
        self._step_s = interval_s / _LOOKS
        self._sent_bytes = sent_bytes
        self._on_silence = on_silence
        self._seen_bytes = 0
        self._looks = 0
        wheel.arm(self, self._step_s)

    def expire(self) -> None:
        self._wheel.arm(self, self._step_s)
        sent_bytes = self._sent_bytes()
        self._looks = self._looks + 1 if sent_bytes == self._seen_bytes else 1
        self._seen_bytes = sent_bytes
        if self._looks >= _LOOKS:
            self._looks = 0
            self._on_silence()

    def stop(self) -> None:
        self._wheel.cancel(self)
