"""Parse and order the output of `docker logs --timestamps`. No I/O.

The engine's timestamps may appear in the middle of a line, for two reasons. It stores a long line in chunks,
and prints a timestamp before each. And after a restart, it appends the first new line to a last line that had
no newline. The parser must tell these timestamps from any that the program printed.
"""

import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from operator import itemgetter

SECOND = 10**9
_TIMESTAMP = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d) ")
_DOCKER_CHUNK = 16 * 1024
_FRACTION = len("2026-01-31T12:00:00.")
_ZONE = _FRACTION + 9
_TEXT = _ZONE + len("Z ")

type LogEntry = tuple[int, str, str]
"""One log line, as (time in nanoseconds, stream, text).

It is a plain tuple, because a named tuple would take several times as long to make.
"""
time_of = itemgetter(0)


@dataclass(slots=True)
class LogParser:
    """Parses the output of one `docker logs --timestamps` command into log entries.

    Attributes:
        started_ns: The Unix time in nanoseconds at which the container last started.
        now_ns: The engine's current time. A later timestamp inside a line is text that the program printed.
        client_errors: The lines without a timestamp, which are error messages of the docker command itself.
    """

    podman: bool = False
    started_ns: int = 0
    now_ns: int = 0
    client_errors: list[bytes] = field(default_factory=list)
    _unfinished: dict[str, bytes] = field(default_factory=dict)

    def parse(self, stream: str, lines: Iterable[bytes]) -> list[LogEntry]:
        entries: list[LogEntry] = []
        second = None
        second_ns = 0
        for line in lines:
            is_simple = line[:_FRACTION] == second and line.rfind(b"Z ") == _ZONE
            # Most lines fall in the same second as the line before and hold no second timestamp. They skip
            # the regular expression and the date conversion, for speed.
            if is_simple:
                text = line[_TEXT:].removesuffix(b"\n").decode("utf-8", "replace")
                entries.append((second_ns + int(line[_FRACTION:_ZONE]), stream, text))
                continue
            parsed = self._parse_line(stream, line)
            entries += parsed
            if parsed:
                second = line[:_FRACTION]
                second_ns = time_of(parsed[0]) // SECOND * SECOND
        return entries

    def _parse_line(self, stream: str, line: bytes) -> list[LogEntry]:
        earlier_stamp = self._unfinished.pop(stream, b"")
        if not _TIMESTAMP.match(line):  # the reader hands over a very long line in parts
            line = earlier_stamp + line
        first = _TIMESTAMP.match(line)
        if first is None:
            self.client_errors.append(line)
            return []
        if not line.endswith(b"\n"):
            self._unfinished[stream] = first[0]

        entries = []
        chunks = []
        start = first.end()
        for inner in _TIMESTAMP.finditer(line, start):
            is_like_first = len(inner[0]) == len(first[0]) and inner[3] == first[3] and inner[0] >= first[0]
            # Podman cuts anywhere. Docker's chunk grows if it has bytes that are no whole character.
            length = inner.start() - start
            is_chunk = is_like_first and (self.podman or length >= _DOCKER_CHUNK or bool(earlier_stamp))
            is_next_run = is_like_first and self._is_later_run(first, inner)
            if is_chunk or is_next_run:
                chunks.append(line[start : inner.start()])
                start = inner.end()
            if is_next_run and not is_chunk:
                entries.append(_entry(first, stream, chunks))
                first = inner
                chunks = []
        return [*entries, _entry(first, stream, [*chunks, line[start:]])]

    def _is_later_run(self, first: re.Match[bytes], inner: re.Match[bytes]) -> bool:
        line_ns = _nanoseconds(first)
        try:
            return line_ns < self.started_ns and line_ns < _nanoseconds(inner) <= self.now_ns
        except ValueError:  # the program's text only looks like a date
            return False


def _entry(timestamp: re.Match[bytes], stream: str, chunks: list[bytes]) -> LogEntry:
    return _nanoseconds(timestamp), stream, b"".join(chunks).removesuffix(b"\n").decode("utf-8", "replace")


def _nanoseconds(timestamp: re.Match[bytes]) -> int:
    seconds = int(datetime.fromisoformat((timestamp[1] + timestamp[3]).decode()).timestamp())
    return seconds * SECOND + int((timestamp[2] or b"").ljust(9, b"0"))


def in_time_order(batches: Iterable[list[LogEntry]]) -> Iterator[list[LogEntry]]:
    """Yield batches of stdout and stderr entries in time order, holding one batch back to do so.

    `docker logs` writes its lines in time order, but to two pipes. A line that it wrote before a line of one
    batch arrives in the next batch at the latest.
    """
    held: list[LogEntry] = []
    for batch in batches:
        if not batch:
            continue
        complete_ns = time_of(held[-1]) if held else -1
        merged = sorted(held + batch, key=time_of)
        count = bisect_right(merged, complete_ns, key=time_of)
        held = merged[count:]
        yield merged[:count]
    yield held
