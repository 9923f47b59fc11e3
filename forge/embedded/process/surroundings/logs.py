"""Write process output to rotating log files.

Each line has a Unix time, run number, stream (`o` or `e`) and text:
`1790000000.123456 3 o listening on 127.40.1.1:8080`

Files have increasing numbers, such as 00000007.log, and the last two are kept. A file with a successor is
never written again, which lets readers follow rotation.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from forge.embedded.process.spec import LogBounds

STDOUT = b"o"
STDERR = b"e"

KEPT_FILES = 2


def numbers(folder: Path) -> list[int]:
    """List the log file numbers in ascending order. Raises FileNotFoundError."""
    return sorted(
        int(file.stem) for file in folder.iterdir() if file.suffix == ".log" and file.stem.isdigit()
    )


def path(folder: Path, number: int) -> Path:
    return folder / f"{number:08d}.log"


class LogWriter:
    """The writer of a process's rotating log files.

    A new writer always starts a new file, because the previous one may end mid-line.
    """

    def __init__(self, folder: Path, bounds: LogBounds) -> None:
        self._folder = folder
        self._bounds = bounds
        self._rest = {STDOUT: b"", STDERR: b""}
        self._lost = 0
        self._size = 0
        self._number = max(numbers(folder), default=0) + 1
        self._fd = self._open()
        self._drop_old()

    def write(self, run: int, stream: bytes, data: bytes, now: float) -> None:
        """Write complete lines and buffer the remainder.

        On a full disk, lines are dropped and their count is logged once writes succeed.
        """
        lines = (self._rest[stream] + data).split(b"\n")
        rest = lines.pop()
        while len(rest) > self._bounds.max_line:
            piece = _head(rest, self._bounds.max_line)
            lines.append(piece)
            rest = rest[len(piece) :]
        self._rest[stream] = rest
        self._append(run, stream, lines, now)

    def end_run(self, run: int, now: float) -> None:
        """Write out the last output of an exited process that did not end in a newline.

        *run* is the number of the process's start to which that output belongs.
        """
        for stream, rest in self._rest.items():
            self._rest[stream] = b""
            self._append(run, stream, [rest] if rest else [], now)

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _append(self, run: int, stream: bytes, lines: list[bytes], now: float) -> None:
        if not lines or self._fd < 0:
            return
        stamp = b"%.6f %d " % (now, run)
        notice = [stamp + b"e [%d lines lost: log write failed]\n" % self._lost] if self._lost else []
        head = stamp + stream + b" "
        bound = self._bounds.max_line
        text = b"".join(notice + [head + piece + b"\n" for line in lines for piece in _pieces(line, bound)])
        if self._put(text):
            self._lost = 0
        else:
            self._lost += len(lines)
        if self._size >= self._bounds.max_bytes:
            self._rotate()

    def _put(self, text: bytes) -> bool:
        """Write all of *text* or none, because a partial line would merge with the next."""
        left = memoryview(text)
        try:
            while left:
                left = left[os.write(self._fd, left) :]
        except OSError:
            with contextlib.suppress(OSError):
                os.ftruncate(self._fd, self._size)
            return False
        self._size += len(text)
        return True

    def _rotate(self) -> None:
        try:
            self._number += 1
            fd = self._open()
        except OSError:
            self._number -= 1  # cannot rotate, so let the current file exceed its limit
            return
        os.close(self._fd)
        self._fd, self._size = fd, 0
        self._drop_old()

    def _open(self) -> int:
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_APPEND
        return os.open(path(self._folder, self._number), flags, 0o600)

    def _drop_old(self) -> None:
        with contextlib.suppress(OSError):
            for number in numbers(self._folder)[:-KEPT_FILES]:
                path(self._folder, number).unlink(missing_ok=True)


def _pieces(line: bytes, bound: int) -> Iterator[bytes]:
    while len(line) > bound:
        piece = _head(line, bound)
        yield piece
        line = line[len(piece) :]
    yield line


def _head(line: bytes, bound: int) -> bytes:
    """Return at most *bound* bytes without splitting a UTF-8 character."""
    end = bound
    while end > max(bound - 4, 1) and line[end] & 0xC0 == 0x80:
        end -= 1
    return line[:end]
