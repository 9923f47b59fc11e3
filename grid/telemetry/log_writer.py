"""Write logs from a background thread, dropping lines if the reader stalls.

Otherwise a stuck log driver or a full pipe would block the event loop, and with it Lease renewal.
"""

import atexit
import contextlib
import os
import queue
import sys
import threading
from collections.abc import Callable
from io import FileIO
from typing import Final, Protocol

MAX_LINES: Final = 4096
"""The most log writes that can wait in the queue, a few megabytes. Further lines are dropped."""
FLUSH_TIMEOUT_S: Final = 2.0
"""The most seconds that the process waits at exit for queued log lines to be written."""


class Output(Protocol):
    """A raw binary file."""

    def write(self, data: memoryview, /) -> int | None:
        """Return the number of bytes written, or None if the write would block."""


class BackgroundLogWriter:
    """A non-blocking log stream. *on_drop* is called with the number of lines that get dropped.

    The thread starts with the first write.
    """

    def __init__(
        self, output: Output, most: int = MAX_LINES, on_drop: Callable[[int], None] = lambda _: None
    ) -> None:
        self.output = output
        self._on_drop = on_drop
        self._waiting: queue.Queue[bytes | bytearray] = queue.Queue(most)
        # A daemon, so that a stuck write cannot block the exit.
        self._writer = threading.Thread(target=self._write_all, name="log", daemon=True)

    @property
    def is_idle(self) -> bool:
        return not self._waiting.unfinished_tasks

    def write(self, line: str) -> None:
        self.submit(line.encode())

    def submit(self, lines: bytes | bytearray) -> None:
        """Queue complete log lines for the writer thread, or drop them if the queue is full.

        Only one thread may call this at a time.
        """
        try:
            self._waiting.put_nowait(lines)
        except queue.Full:
            self._on_drop(lines.count(b"\n"))
        if self._writer.ident is None:
            self._writer.start()

    def drain(self) -> bool:
        """Wait until all queued log lines are written. Returns False if that takes over two seconds."""
        with self._waiting.all_tasks_done:
            return self._waiting.all_tasks_done.wait_for(lambda: self.is_idle, FLUSH_TIMEOUT_S)

    def _write_all(self) -> None:
        while True:
            left = memoryview(self._waiting.get())
            with contextlib.suppress(OSError, ValueError):  # closed pipe or full disk
                while left and (taken := self.output.write(left)):
                    left = left[taken:]
            if left:
                self._on_drop(bytes(left).count(b"\n"))
            self._waiting.task_done()


def stdout() -> BackgroundLogWriter:
    """Return a log stream that writes to standard output from a thread, so that logging never blocks."""
    writer = BackgroundLogWriter(raw_stdout())
    atexit.register(writer.drain)
    return writer


def raw_stdout() -> FileIO:
    """Return unbuffered stdout, or /dev/null if it is closed.

    With Python's buffer, a blocked writer thread would hold its lock and hang the process at exit.
    """
    if sys.stdout is None:
        return FileIO(os.devnull, "wb")
    return FileIO(sys.stdout.fileno(), "wb", closefd=False)
