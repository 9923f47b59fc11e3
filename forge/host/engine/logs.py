"""Read and follow container logs across container and engine restarts.

`docker logs --follow` ends when the container exits. The follower then waits for the next start,
resumes shortly before the last line and drops the lines that it has already delivered.
"""

from __future__ import annotations

import re
import threading
import time
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import NamedTuple

from forge.errors import OperationFailed
from forge.host import command
from forge.host.engine import errors
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.plan.interfaces.host import LogLine
from forge.plan.interfaces.progress import Cancel
from forge.plan.values import Observed

_TIMESTAMP = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d) ")
_DOCKER_CHUNK = 16 * 1024
_SECOND = 10**9
_OVERLAP_NS = _SECOND
"""stdout and stderr may be written slightly out of time order."""

_POLL_S = 0.3


class LogEntry(NamedTuple):
    time_ns: int
    stream: str
    text: str


class LogCursor:
    """The position reached in each stream. floor_ns: earlier entries are never delivered."""

    def __init__(self, floor_ns: int = 0) -> None:
        self._floor_ns = floor_ns
        self._last: dict[str, int] = {}

    @property
    def resume_ns(self) -> int:
        return max(self._floor_ns, max(self._last.values(), default=0) - _OVERLAP_NS)

    def advance(self, entries: Iterable[LogEntry]) -> Iterator[LogEntry]:
        """Yield the entries that no earlier call has delivered."""
        delivered = dict(self._last)
        for entry in entries:
            if entry.time_ns >= self._floor_ns and entry.time_ns > delivered.get(entry.stream, -1):
                self._last[entry.stream] = entry.time_ns
                yield entry


def read(
    engine: Engine,
    observed: Observed,
    *,
    tail: int | None = None,
    since: float | None = None,
    follow: bool = False,
    cancel: Cancel | None = None,
) -> Iterator[LogLine]:
    """Yield existing lines in time order; with *follow*, continue until removal or cancellation."""
    cancel = cancel or threading.Event()
    floor_ns = time.time_ns() if tail == 0 else int((since or 0) * 1e9)
    flags = () if tail is None else (f"--tail={tail}",)
    backlog = sorted(_fetch(engine, observed, floor_ns, cancel, *flags), key=lambda entry: entry.time_ns)
    cursor = LogCursor(max(floor_ns, backlog[0].time_ns) if tail and backlog else floor_ns)
    if backlog:
        yield from _label_runs(engine, observed, cursor.advance(backlog))
    if follow:
        yield from _follow(engine, observed, cursor, cancel)


def _follow(engine: Engine, observed: Observed, cursor: LogCursor, cancel: Cancel) -> Iterator[LogLine]:
    previous = None
    while not cancel.is_set():
        try:
            container = engine.container(observed.id)
            if container is None:
                return
            current = (container.started_at, container.status)
            if current != previous or container.status == "running":
                entries = _fetch(engine, observed, cursor.resume_ns, cancel, "--follow")
                yield from _label_runs(engine, observed, cursor.advance(entries))
            previous = current
        except OperationFailed as error:
            if not error.may_pass:
                raise
            previous = None
        cancel.wait(_POLL_S)


def _fetch(
    engine: Engine, observed: Observed, since_ns: int, cancel: Cancel, *flags: str
) -> Iterator[LogEntry]:
    since = [f"--since={since_ns // _SECOND}.{since_ns % _SECOND:09}"] if since_ns else []
    client_errors = b""
    with command.start(engine.argv("logs", "--timestamps", *since, *flags, observed.id)) as running:
        for stream, line in running.lines(cancel):
            if entry := parse_entry(stream, line, podman=engine.is_podman):
                yield entry
            else:
                client_errors += line
    error = EngineError(client_errors.decode("utf-8", "replace"))
    if not running.code or error.not_found or "marked for removal" in error.message:
        return
    if error.unreachable or error.connection_lost:
        raise errors.connection_lost(engine.endpoint, error.reason)
    if engine.container(observed.id) is not None:
        raise errors.operation_failed(f"cannot read the log of {observed.key}", error)


def parse_entry(stream: str, line: bytes, *, podman: bool = False) -> LogEntry | None:
    """Parse one line of `logs --timestamps`. A line without a timestamp is the client's own: None."""
    match = _TIMESTAMP.match(line)
    if match is None:
        return None
    time_ns, start, chunks = _nanoseconds(match), match.end(), []
    # A line that was stored in chunks has a timestamp before each. Docker cuts at a fixed size. Podman cuts
    # anywhere, but its timestamps are later than the line's, and a program's own are normally earlier.
    for inner in _TIMESTAMP.finditer(line, start):
        if podman:
            is_boundary = len(inner[0]) == len(match[0]) and inner[3] == match[3] and inner[0] >= match[0]
        else:
            is_boundary = inner.start() == start + _DOCKER_CHUNK
        if is_boundary:
            chunks.append(line[start : inner.start()])
            start = inner.end()
    text = b"".join((*chunks, line[start:])).removesuffix(b"\n")
    return LogEntry(time_ns, stream, text.decode("utf-8", "replace"))


def _nanoseconds(timestamp: re.Match[bytes]) -> int:
    seconds = int(datetime.fromisoformat((timestamp[1] + timestamp[3]).decode()).timestamp())
    return seconds * _SECOND + int((timestamp[2] or b"").ljust(9, b"0"))


def _label_runs(engine: Engine, observed: Observed, entries: Iterable[LogEntry]) -> Iterator[LogLine]:
    """Tag each line with its run, identified by the container and its last exit before the line."""
    exits = [one.at_ns for one in engine.exits(observed.id)]
    for entry in entries:
        count = bisect_right(exits, entry.time_ns)
        run = f"{observed.id[:12]}+{exits[count - 1]}" if count else observed.id[:12]
        yield LogLine(observed.key.name, entry.time_ns / 1e9, entry.stream, entry.text, run)
