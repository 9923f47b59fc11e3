"""`PolledValue`: a cached value that a background thread refreshes while somebody asks for it.

Each value has its own thread, so a cluster that does not answer delays nothing else. The pause after a read
grows with its duration, so a large lab or a busy machine is read less often.
"""

import threading
import time
from collections.abc import Callable

from forge.errors import ForgeError
from praxis_frozen import Frozen

_PAUSE_PER_SECOND_READ = 30
_REST_PER_SECOND_READ = 3
"""The factor by which a background read's duration is multiplied to get the minimum pause after it.

This pause applies even if the lab has changed, which otherwise triggers a read at once. It never exceeds the
regular polling interval.
"""
_OVERDUE_S = 10.0


class Result[T](Frozen):
    """The outcome of the latest background read.

    Attributes:
        value, error: What the read returned, or else why it failed. Both are empty until a read has ended.
        stamp: The version of the lab's files when the read began.
    """

    value: T | None = None
    error: str = ""
    stamp: object = None


class PolledValue[T]:
    """Holds the latest result of a background read. Only `result` and `wait` are thread-safe."""

    def __init__(self, longest_pause_s: float) -> None:
        self.result: Result[T] = Result()
        self._longest_pause_s = longest_pause_s
        self._began = self._rested = self._due = 0.0
        self.is_abandoned = False
        self._idle = threading.Event()
        self._idle.set()

    @property
    def is_overdue(self) -> bool:
        return not self._idle.is_set() and time.monotonic() - self._began > _OVERDUE_S

    def refresh(self, read: Callable[[], T], stamp: object, pause_s: float) -> None:
        """Call *read* in a background thread, if a read is due and none is running.

        A read is due *pause_s* seconds after the last one, or later if that one was slow. It is due sooner if
        *stamp*, the version of the lab's files, has changed.
        """
        if self._idle.is_set() and time.monotonic() >= (
            self._due if stamp == self.result.stamp else self._rested
        ):
            self._idle.clear()
            self._began = time.monotonic()
            threading.Thread(target=self._run, args=(read, stamp, pause_s), daemon=True).start()

    def wait(self, seconds: float) -> None:
        """Block until the background read ends, but at most until *seconds* after it began."""
        self._idle.wait(max(0.0, self._began + seconds - time.monotonic()))

    def _run(self, read: Callable[[], T], stamp: object, pause_s: float) -> None:
        # A failed read has spent its time waiting rather than working, so it does not lengthen the pause.
        took_s = 0.0
        try:
            self.result = Result(read(), stamp=stamp)
            took_s = time.monotonic() - self._began
        except (ForgeError, OSError) as error:  # `down` may delete any file during a read
            self.result = Result(error=describe(error), stamp=stamp)
        except Exception as error:
            self.result = Result(error=f"Forge failed with {type(error).__name__}", stamp=stamp)
            if not self.is_abandoned:  # an exiting interpreter refuses new thread pools
                raise
        finally:
            ended = time.monotonic()
            self._rested = ended + min(took_s * _REST_PER_SECOND_READ, pause_s)
            self._due = ended + min(max(took_s * _PAUSE_PER_SECOND_READ, pause_s), self._longest_pause_s)
            self._idle.set()


def describe(error: ForgeError | OSError) -> str:
    return f"{error.what}: {error.why}".removesuffix(": ") if isinstance(error, ForgeError) else str(error)
