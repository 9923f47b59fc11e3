"""Read the counters of a call watch once a second, in the background."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from forge.drill.steady import Sample
from forge.errors import ForgeError
from forge.plan.interfaces.calls import CallWatch
from forge.threads import in_background

_INTERVAL_S = 1.0
_LEAST_PAUSE_S = 0.2


class Meter:
    """Takes samples of a system's calls while a drill waits for it."""

    def __init__(self, watch: CallWatch) -> None:
        self._watch = watch
        self._lock = threading.Lock()
        self._samples: list[Sample] = []

    def read(self, *, is_scheduled: bool = False) -> Sample:
        """Take a sample now. Raises ForgeError."""
        with self._lock:
            began = time.time()
            snapshot = self._watch.read()
            took_s = (snapshot.counted_at or time.time()) - began
            self._samples.append(Sample(began, snapshot, is_scheduled, took_s))
            return self._samples[-1]

    def since(self, at: float) -> list[Sample]:
        return [sample for sample in tuple(self._samples) if sample.at >= at]

    def last_two(self) -> list[Sample]:
        """Take a sample now, and return it after the last one that is at least a second older."""
        now = self.read()
        older = [sample for sample in tuple(self._samples) if sample.at <= now.at - _INTERVAL_S]
        return [older[-1], now]

    @contextmanager
    def running(self) -> Iterator[None]:
        """Take a sample every second during the block."""
        stop = threading.Event()

        def sample() -> None:
            wait_s = 0.0
            while not stop.wait(wait_s):
                began = time.monotonic()
                # A missed sample only makes one interval longer.
                with suppress(ForgeError):
                    self.read(is_scheduled=True)
                wait_s = max(_LEAST_PAUSE_S, began + _INTERVAL_S - time.monotonic())

        sampling = in_background(sample, "sample calls")
        try:
            yield
        finally:
            stop.set()
            sampling.result()
