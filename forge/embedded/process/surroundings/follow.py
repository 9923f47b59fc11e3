"""Read and follow log files from any process while they are being written. Calls block.

A reader returns only complete lines and finishes each file before the next, so rotation neither drops nor
repeats lines. A reader more than two rotations behind misses the deleted files, and sets `is_after_gap` on
the next line. So does one that asks for more lines than rotation has left.
"""

import math
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO, Protocol

from forge.embedded.process.surroundings import logs
from praxis_frozen import Frozen

POLL_S = 0.05
_CHUNK = 256 * 1024
_STREAMS = {logs.STDOUT: "stdout", logs.STDERR: "stderr"}


class Cancel(Protocol):
    """A cancellation flag, such as threading.Event."""

    def is_set(self) -> bool: ...

    def wait(self, timeout: float | None = None) -> bool: ...


class LogLine(Frozen):
    """One line of a process's output.

    `at` is in Unix seconds, `stream` is stdout or stderr, and `run` counts starts. `is_after_gap` means that
    rotation deleted lines before this one that were not yet read.
    """

    at: float
    run: int
    stream: str
    text: str
    is_after_gap: bool = False


def read(
    folder: Path, *, tail: int | None = None, since: float | None = None, run: int | None = None
) -> Iterator[LogLine]:
    """Yield the lines already in a process's log *folder*, oldest first.

    *run* selects the lines of one start of the process, *since* those from a Unix time on, and *tail* only
    the last so many. A missing directory yields nothing.
    """
    with LogReader(folder, tail if run is None else None, _end(folder)) as reader:
        lines = _filter(reader.available(), since, run)
        yield from lines if tail is None else deque(lines, tail)


def follow(
    folder: Path, cancel: Cancel | None, *, tail: int | None = None, since: float | None = None
) -> Iterator[LogLine]:
    """Yield existing and new lines until cancelled or the directory is removed."""
    with LogReader(folder, tail) as reader:
        while True:
            # The process may write its last lines just before the follow is cancelled. Checking before the
            # read ensures that those lines are still yielded.
            over = not folder.is_dir() or (cancel is not None and cancel.is_set())
            yield from _filter(reader.available(), since, None)
            if over:
                return
            if cancel is None:
                time.sleep(POLL_S)
            else:
                cancel.wait(POLL_S)


def _end(folder: Path) -> tuple[int, int]:
    """Return where a process's log ends at this moment, as (file number, offset).

    A read stops there, so that a fast writer cannot prolong it forever.
    """
    for number in reversed(_numbers(folder)):
        try:
            return number, logs.path(folder, number).stat().st_size
        except FileNotFoundError:
            continue
    return 0, 0


def _filter(lines: Iterator[LogLine], since: float | None, run: int | None) -> Iterator[LogLine]:
    for line in lines:
        if (since is None or line.at >= since) and run in (None, line.run):
            yield line


def parse(raw: bytes) -> LogLine | None:
    """Parse a log line, or return None if it is malformed."""
    words = raw.split(b" ", 3)
    if len(words) != 4 or words[2] not in _STREAMS:
        return None
    try:
        at, run = float(words[0]), int(words[1])
    except ValueError:
        return None
    return LogLine(at, run, _STREAMS[words[2]], words[3].decode("utf-8", "replace"))


class LogReader:
    """Reads a process's rotating log files in order, and remembers its position.

    It starts at the last *tail* lines, or at the beginning, and stops at the optional (file number, offset)
    *end*. Its open file stays readable after rotation deletes it.
    """

    def __init__(self, folder: Path, tail: int | None, end: tuple[int, int] | None = None) -> None:
        self._folder = folder
        self._end = end
        self._file: BinaryIO | None = None
        self._number = 0
        self._rest = b""
        self._has_skipped = min(_numbers(folder), default=1) > 1
        if tail is not None:
            self._seek_tail(tail)

    def __enter__(self) -> LogReader:
        return self

    def __exit__(self, *_: object) -> None:
        if self._file is not None:
            self._file.close()

    def available(self) -> Iterator[LogLine]:
        """Yield complete lines up to the end of the last file."""
        while True:
            later = self._newer_files()
            yield from self._lines()
            if not later or not self._move(later):
                return

    def _lines(self) -> Iterator[LogLine]:
        while self._file is not None and (chunk := self._file.read(self._read_size())):
            *whole, self._rest = (self._rest + chunk).split(b"\n")
            for line in filter(None, map(parse, whole)):
                yield replace(line, is_after_gap=True) if self._has_skipped else line
                self._has_skipped = False

    def _read_size(self) -> int:
        if self._file is None or self._end is None or self._number < self._end[0]:
            return _CHUNK
        return max(0, min(_CHUNK, self._end[1] - self._file.tell()))

    def _newer_files(self) -> list[int]:
        """List the numbers of the log files after the current one.

        If there is one, the writer has finished the current file.
        """
        last = self._end[0] if self._end is not None else math.inf
        return [n for n in _numbers(self._folder) if self._number < n <= last]

    def _move(self, later: list[int]) -> bool:
        for number in later:
            try:
                opened = logs.path(self._folder, number).open("rb", buffering=0)
            except FileNotFoundError:  # deleted by rotation
                continue
            if self._file is not None:
                self._file.close()
                self._has_skipped |= number > self._number + 1
            self._file, self._number, self._rest = opened, number, b""
            return True
        return False

    def _seek_tail(self, tail: int) -> None:
        """Seek to the last *tail* lines, which may start in an earlier file."""
        left = tail
        number_at_end, size_at_end = self._end or (math.inf, 0)
        for number in reversed([n for n in _numbers(self._folder) if n <= number_at_end]):
            try:
                data = logs.path(self._folder, number).read_bytes()
            except FileNotFoundError:
                return
            if number == number_at_end:
                data = data[:size_at_end]  # ignore lines written since the read began
            ends = data.count(b"\n")
            self._number = number - 1
            if self._move([number]) and self._file is not None and ends >= left:
                self._file.seek(_nth_last(data, left))
                self._has_skipped = False
                return
            left -= ends


def _nth_last(data: bytes, lines: int) -> int:
    """Return the offset of the last *lines* complete lines."""
    end = data.rfind(b"\n") + 1
    for _ in range(lines):
        end = data.rfind(b"\n", 0, end - 1) + 1
    return end


def _numbers(folder: Path) -> list[int]:
    try:
        return logs.numbers(folder)
    except FileNotFoundError:
        return []
