"""`SharedRead`: one costly read that serves all callers who ask at about the same time."""

import threading
import time
from collections.abc import Callable

_REST_PER_SECOND_READ = 2


class SharedRead[T]:
    """Runs one read at a time, and keeps its result for twice as long as it took. Thread-safe.

    However often it is asked, it therefore reads for at most a third of the time.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._kept: tuple[T, float] | None = None

    def get(self, read: Callable[[], T]) -> T:
        asked_at = time.monotonic()
        with self._lock:
            if self._kept is None or self._kept[1] < asked_at:
                began = time.monotonic()
                value = read()
                ended = time.monotonic()
                self._kept = (value, ended + _REST_PER_SECOND_READ * (ended - began))
            return self._kept[0]
