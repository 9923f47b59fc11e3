"""Takes what the access log has to say on the request path, and makes lines of it and writes them in batches
off it; those of the process's own log too.

What is taken is a row of values; lines are made of sixty-four rows at a time, which costs less than one by
one between two requests, where each finds the cache cold. They wait in memory for at most a fifth of a
second; a thread writes them, so that a reader of the log that is slow, or hangs, holds nobody up: no request,
and no end of the process. When the reader is slower than the traffic for long, lines are dropped and counted,
not piled up; so are those that a full disk did not take.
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

_EVERY_S: Final = 0.2
_AT_ONCE: Final = 64  # rows; each keeps a request's values, and a whole batch should stay in the cache
_MOST_BYTES: Final = 8 * 1024 * 1024
_MOST_SAID: Final = 10_000  # lines of our own log, of at most a few KiB each
_PATIENCE_S: Final = 2.0
"""A process that ends waits so long for a reader that hangs."""


class Row(Protocol):
    """What is known of a request, until its line is made."""

    def line(self) -> str:
        """With its end."""


Access = Callable[[Row], None]


class Output(Protocol):
    """A raw binary file."""

    def write(self, data: memoryview, /) -> int | None:
        """How many bytes were taken; None when there is no room now."""


class Sink:
    """dropped: counts lines there was no room for."""

    def __init__(self, output: Output, dropped: Counter) -> None:
        self._output = output
        self._dropped = dropped
        self._rows: list[Row] = []
        self._waiting = bytearray()  # one place for all lines: kept apart, each would be memory of its own
        self._said: deque[str] = deque()
        self._batches: SimpleQueue[bytearray] = SimpleQueue()
        self._is_written = Event()
        self._is_written.set()
        self._writer: Thread | None = None

    def take(self, row: Row) -> None:
        """A line is to be made of *row*, soon."""
        rows = self._rows
        rows.append(row)
        if len(rows) >= _AT_ONCE:
            self._make_lines()

    def write(self, line: str) -> None:
        """A whole line of the process's own log, from any thread: to `logging`, this is a stream."""
        if len(self._said) < _MOST_SAID:
            self._said.append(line)
        else:
            self._dropped.add()

    async def run(self) -> None:
        """Writes until cancelled; then `finish` writes what is left."""
        while True:
            await asyncio.sleep(_EVERY_S)
            if (self._rows or self._waiting or self._said) and self._is_written.is_set():
                self._hand_over()

    def finish(self) -> None:
        """Writes what is left, unless nobody takes it."""
        if self._is_written.wait(_PATIENCE_S):
            self._hand_over()
            self._is_written.wait(_PATIENCE_S)

    def _hand_over(self) -> None:
        self._is_written.clear()
        self._batches.put(self._take_all())
        if self._writer is None:
            # A daemon, so that the process can end while it hangs.
            self._writer = Thread(target=self._write_all, daemon=True)
            self._writer.start()

    def _write_all(self) -> None:
        while True:
            self._write(self._batches.get())
            self._is_written.set()

    def _make_lines(self) -> None:
        rows, self._rows = self._rows, []
        lines: list[str] = []
        room = _MOST_BYTES - len(self._waiting)
        for row in rows:
            if room <= 0:
                self._dropped.add()
                continue
            try:
                line = row.line()
            except Exception:  # the other lines are due whatever is wrong with one
                log.exception("a line of the access log could not be made")
                continue
            lines.append(line)
            room -= len(line)
        self._waiting += "".join(lines).encode()

    def _take_all(self) -> bytearray:
        self._make_lines()
        whole, self._waiting = self._waiting, bytearray()
        for _ in range(len(self._said)):
            whole += self._said.popleft().encode()
        return whole

    def _write(self, whole: bytearray) -> None:
        """An output that is gone, or full, must not end the gateway."""
        left = memoryview(whole)
        with suppress(OSError, ValueError):
            while left and (taken := self._output.write(left)):
                left = left[taken:]
        if left:
            self._dropped.add(by=bytes(left).count(b"\n"))
