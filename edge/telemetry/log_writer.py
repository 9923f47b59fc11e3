"""Write the access log and process log in batches, off the request path.

Records are formatted 64 at a time, which keeps the CPU cache warm, and flushed every 0.2 s. A thread
writes them, so a slow or stuck reader blocks neither requests nor shutdown. Lines that overflow the buffer or
fail to be written are dropped and counted.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from grid.telemetry.log_writer import BackgroundLogWriter, Output
from grid.telemetry.metrics import Counter

log = logging.getLogger(__name__)

_FLUSH_INTERVAL_S: Final = 0.2
_BATCH_SIZE: Final = 64  # records; a batch should fit in the CPU cache
_MAX_BYTES: Final = 8 * 1024 * 1024
_MAX_LOG_LINES: Final = 10_000  # process log lines, at most a few KiB each


class AccessRecord(Protocol):
    """One request's access log entry, which the log writer formats later, together with others."""

    def line(self) -> str:
        """Format the log line, including its newline."""


AccessLogSink = Callable[[AccessRecord], None]


class LogWriter:
    """A bounded, non-blocking log buffer. *dropped* counts the lost lines."""

    def __init__(self, output: Output, dropped: Counter) -> None:
        self._dropped = dropped
        self.restart(output)

    def restart(self, output: Output) -> None:
        """Reset the writer to empty buffers and a new background writer for *output*.

        Each forked worker must call this, since threads do not survive a fork.
        """
        self.background = BackgroundLogWriter(output, on_drop=self._count_dropped)
        self._rows: list[AccessRecord] = []
        self._buffer = bytearray()  # one buffer avoids an allocation per line
        self._log_lines: deque[str] = deque()

    def take(self, row: AccessRecord) -> None:
        """Queue an access log record."""
        rows = self._rows
        rows.append(row)
        if len(rows) >= _BATCH_SIZE:
            self._format_records()

    def write(self, line: str) -> None:
        """Queue a process log line, from any thread. This is the stream interface for `logging`."""
        if len(self._log_lines) < _MAX_LOG_LINES:
            self._log_lines.append(line)
        else:
            self._dropped.add()

    async def run(self) -> None:
        """Flush periodically until cancelled. Call `finish` afterwards."""
        while True:
            await asyncio.sleep(_FLUSH_INTERVAL_S)
            if (self._rows or self._buffer or self._log_lines) and self.background.is_idle:
                self.background.submit(self._take_all())

    def finish(self) -> None:
        """Write the remaining log lines at shutdown, unless the process that reads the log is stuck."""
        if self.background.drain():
            self.background.submit(self._take_all())
            self.background.drain()

    def _count_dropped(self, lines: int) -> None:
        self._dropped.add(by=lines)

    def _format_records(self) -> None:
        rows, self._rows = self._rows, []
        lines: list[str] = []
        room = _MAX_BYTES - len(self._buffer)
        for row in rows:
            if room <= 0:
                self._dropped.add()
                continue
            try:
                line = row.line()
            except Exception:  # one bad record must not lose the batch
                log.exception("a line of the access log could not be made")
                continue
            lines.append(line)
            room -= len(line)
        self._buffer += "".join(lines).encode()

    def _take_all(self) -> bytearray:
        self._format_records()
        batch, self._buffer = self._buffer, bytearray()
        for _ in range(len(self._log_lines)):
            batch += self._log_lines.popleft().encode()
        return batch
