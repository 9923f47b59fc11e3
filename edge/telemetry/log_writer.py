"""Write the access log and process log in batches, off the request path.

Records are formatted 64 at a time, which keeps the CPU cache warm, and buffered for at most 0.2 s. A thread
writes them, so a slow or stuck reader blocks neither requests nor shutdown. Lines that overflow the buffer or
fail to be written are dropped and counted.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from threading import Event, Thread
from typing import Final, Protocol

from grid.telemetry.metrics import Counter

log = logging.getLogger(__name__)

_FLUSH_INTERVAL_S: Final = 0.2
_BATCH_SIZE: Final = 64  # records; a batch should fit in the CPU cache
_MAX_BYTES: Final = 8 * 1024 * 1024
_MAX_LOG_LINES: Final = 10_000  # process log lines, at most a few KiB each
_EXIT_TIMEOUT_S: Final = 2.0
"""How long shutdown waits for a stuck log reader."""


class AccessRecord(Protocol):
    """An access log entry that is formatted later."""

    def line(self) -> str:
        """Format the log line, including its newline."""


AccessLogSink = Callable[[AccessRecord], None]


class Output(Protocol):
    """A raw binary file."""

    def write(self, data: memoryview, /) -> int | None:
        """Return the number of bytes written, or None if the write would block."""


class LogWriter:
    """A bounded, non-blocking log buffer. *dropped* counts the lost lines."""

    def __init__(self, output: Output, dropped: Counter) -> None:
        self._dropped = dropped
        self.restart(output)

    def restart(self, output: Output) -> None:
        """Begin with empty buffers and no thread, as each forked worker must."""
        self.output = output
        self._rows: list[AccessRecord] = []
        self._buffer = bytearray()  # one buffer avoids an allocation per line
        self._log_lines: deque[str] = deque()
        self._batches: SimpleQueue[bytearray] = SimpleQueue()
        self._is_written = Event()
        self._is_written.set()
        self._writer: Thread | None = None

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
            if (self._rows or self._buffer or self._log_lines) and self._is_written.is_set():
                self._submit_batch()

    def finish(self) -> None:
        """Flush the remaining lines, unless the reader is stuck."""
        if self._is_written.wait(_EXIT_TIMEOUT_S):
            self._submit_batch()
            self._is_written.wait(_EXIT_TIMEOUT_S)

    def _submit_batch(self) -> None:
        self._is_written.clear()
        self._batches.put(self._take_all())
        if self._writer is None:
            # A daemon thread, so that a stuck write cannot block exit.
            self._writer = Thread(target=self._write_all, daemon=True)
            self._writer.start()

    def _write_all(self) -> None:
        while True:
            self._write(self._batches.get())
            self._is_written.set()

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

    def _write(self, batch: bytearray) -> None:
        """Write a batch, counting lines as dropped if the output is closed or full."""
        left = memoryview(batch)
        with suppress(OSError, ValueError):
            while left and (taken := self.output.write(left)):
                left = left[taken:]
        if left:
            self._dropped.add(by=bytes(left).count(b"\n"))
