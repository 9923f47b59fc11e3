"""Copy the workers' logs to standard output in whole lines.

Each worker writes to its own pipe. If the reader of standard output stalls, the pipes fill, and the workers
drop and count lines as a single process does.
"""

import time
from contextlib import suppress
from threading import Lock, Thread

from grid.telemetry.log_writer import Output

_READ_BYTES = 1024 * 1024
_EXIT_TIMEOUT_S = 2.0


class LogRelay:
    """Copies the workers' log lines from their pipes to one output, without interleaving within a line.

    Each pipe is read by its own thread. `dropped` counts the lines that could not be written.
    """

    def __init__(self, output: Output) -> None:
        self.dropped = 0
        self._output = output
        self._lock = Lock()
        self._threads: list[Thread] = []

    def write(self, data: memoryview, /) -> int:
        left = data
        with self._lock:
            with suppress(OSError, ValueError):
                while left and (taken := self._output.write(left)):
                    left = left[taken:]
            self.dropped += bytes(left).count(b"\n")
        return len(data)

    def follow(self, pipe: int) -> None:
        """Start a thread that copies a worker's log lines from *pipe* until the worker exits."""
        thread = Thread(target=self._copy, args=(pipe,), daemon=True)
        self._threads = [*filter(Thread.is_alive, self._threads), thread]
        thread.start()

    def finish(self) -> None:
        """Wait up to two seconds for the last log lines of the exited workers to be written."""
        deadline = time.monotonic() + _EXIT_TIMEOUT_S
        for thread in self._threads:
            thread.join(max(0, deadline - time.monotonic()))

    def _copy(self, pipe: int) -> None:
        partial = b""  # lost if the worker is killed in the middle of a line
        with open(pipe, "rb", buffering=0) as opened:
            while read := opened.read(_READ_BYTES):
                text = partial + read
                end = text.rfind(b"\n") + 1
                self.write(memoryview(text)[:end])
                partial = text[end:]
