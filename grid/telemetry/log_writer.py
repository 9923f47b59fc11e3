"""Write logs from a background thread, dropping lines if the reader stalls.

Otherwise a stuck log driver or a full pipe would block the event loop, and with it Lease renewal.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import queue
import sys
import threading
from io import FileIO
from typing import Final

MAX_LINES: Final = 4096
"""Queue capacity, a few megabytes. Further lines are dropped."""
FLUSH_TIMEOUT_S: Final = 1.0
"""Timeout for flushing the queue at exit."""


class BackgroundLogWriter:
    """A non-blocking log stream. `dropped` counts the lines that were not written."""

    def __init__(self, output: FileIO, most: int = MAX_LINES) -> None:
        self.dropped = 0
        self._output = output
        self._lines: queue.Queue[str | None] = queue.Queue(most)
        self._writer = threading.Thread(target=self._write, name="log", daemon=True)
        self._writer.start()
        atexit.register(self.close)

    def write(self, line: str) -> None:
        try:
            self._lines.put_nowait(line)
        except queue.Full:
            self.dropped += 1

    def close(self) -> None:
        """Flush queued lines, waiting at most one second."""
        with contextlib.suppress(queue.Full):
            self._lines.put_nowait(None)
            self._writer.join(FLUSH_TIMEOUT_S)

    def _write(self) -> None:
        while (line := self._lines.get()) is not None:
            left = memoryview(line.encode())
            try:
                while left:
                    left = left[self._output.write(left) or len(left) :]
            except OSError:  # closed pipe or full disk
                self.dropped += 1


def stdout() -> BackgroundLogWriter:
    """Return a non-blocking log stream for standard output."""
    return BackgroundLogWriter(raw_stdout())


def raw_stdout() -> FileIO:
    """Return unbuffered stdout, or /dev/null if it is closed.

    With Python's buffer, a blocked writer thread would hold its lock and hang the process at exit.
    """
    if sys.stdout is None:
        return FileIO(os.devnull, "wb")
    return FileIO(sys.stdout.fileno(), "wb", closefd=False)
