"""Read the counters of a call watch once a second, in the background."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from forge.drill.steady import Sample
from forge.errors import ForgeError
from forge.plan.interfaces.calls import CallWatch
from forge.threads import in_background

_INTERVAL_S = 1.0


class Meter:
    """Takes samples of a system's calls while a drill waits for it."""

    def __init__(self, watch: CallWatch) -> None:
        self._watch = watch
        self._lock = threading.Lock()
        self._samples: list[Sample] = []

    def read(self) -> Sample:
        """Take a sample now. Raises ForgeError."""
        with self._lock:
            snapshot = self._watch.read()
            self._samples.append(Sample(time.time(), snapshot))
            return self._samples[-1]

    def since(self, at: float) -> list[Sample]:
        return [sample for sample in tuple(self._samples) if sample.at >= at]

    @contextmanager
    def running(self) -> Iterator[None]:
        """Take a sample every second during the block."""
        stop = threading.Event()

        def sample() -> None:
            while not stop.wait(_INTERVAL_S):
                # A missed sample only makes one interval longer.
                with suppress(ForgeError):
                    self.read()

        sampling = in_background(sample, "sample calls")
        try:
            yield
        finally:
            stop.set()
            sampling.result()
