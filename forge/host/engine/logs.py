"""Read and follow container logs across container and engine restarts.

`docker logs --follow` ends when the container exits. The follower then waits for the next start,
resumes shortly before the last line and drops the lines that it has already delivered.
"""

import threading
import time
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain

from forge.errors import OperationFailed, ToolMissing
from forge.host import command
from forge.host.engine import errors
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.host.engine.log_entries import SECOND, LogEntry, LogParser, in_time_order, time_of
from forge.plan.interfaces.host import LINES_LOST, LogLine
from forge.plan.interfaces.progress import Cancel
from forge.plan.values import Observed

_OVERLAP_NS = SECOND
"""How far before the last line a follower resumes, as stdout and stderr may be slightly out of order."""
_SHORTEST_FILE_NS = SECOND // 50
"""The shortest time in which a program can fill one of the engine's log files.

A smaller gap between timestamps cannot be a skipped file.
"""
_POLL_S = 0.3
_FEW_LINES = 100
_GATHER_S = 0.002
"""Seconds to pause after reading only a few log lines, so that more gather before the next read.

`docker logs` writes line by line, and waking for each line would cost more CPU than parsing it.
"""


class LogCursor:
    """A log follower's position in stdout and stderr. Entries before *floor_ns* are never delivered."""

    def __init__(self, floor_ns: int = 0) -> None:
        self.floor_ns = floor_ns
        self._last: dict[str, int] = {}

    @property
    def last_ns(self) -> int:
        return max(self._last.values(), default=0)

    @property
    def resume_ns(self) -> int:
        """The Unix time in nanoseconds to pass as `--since` when the log is followed again.

        It is a second before the last delivered line, so that this line comes again and shows that none were
        lost. Before any line was delivered, it is `floor_ns`.

        The result may be earlier than `floor_ns`. After `--tail=1`, `floor_ns` is the time of the last line
        itself, and Podman, which rounds `--since`, would often leave that line out.
        """
        return self.last_ns - _OVERLAP_NS if self._last else self.floor_ns

    def advance(self, entries: Iterable[LogEntry]) -> Iterator[LogEntry]:
        """Yield the log entries that are newer than those delivered by earlier calls, and move the cursor.

        Entries before `floor_ns` are dropped too.
        """
        delivered = dict(self._last)
        for entry in entries:
            time_ns, stream, _ = entry
            if time_ns >= self.floor_ns and time_ns > delivered.get(stream, -1):
                self._last[stream] = time_ns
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
    """Yield a container's existing log lines in time order.

    With *follow*, new lines are yielded too, until the container is removed or *cancel* is set.
    """
    log = _ContainerLog(engine, observed, cancel or threading.Event())
    cursor = LogCursor(time.time_ns() if tail == 0 else int((since or 0) * 1e9))
    flags = () if tail is None else (f"--tail={tail}",)
    backlog = in_time_order(log.fetch(cursor.floor_ns, *flags))
    if follow:
        return log.follow_after(chain.from_iterable(backlog), cursor, is_tail=bool(tail))
    return chain.from_iterable(log.stored(backlog))


class _ContainerLog:
    def __init__(self, engine: Engine, observed: Observed, cancel: Cancel) -> None:
        self._engine = engine
        self._observed = observed
        self._cancel = cancel
        self._started_at = (observed.started_at or 0.0) + observed.clock_lead_s
        self._is_behind = False

    def stored(self, backlog: Iterable[list[LogEntry]]) -> Iterator[list[LogLine]]:
        """Convert a container's existing log entries to batches of LogLines.

        Each line is tagged with the run that printed it, which lasts from one start of the container to its
        exit. Batches are used because they cost less CPU than single lines.
        """
        batches = filter(None, backlog)
        if first := next(batches, None):
            yield from self._batches_with_runs(chain([first], batches))

    def follow_after(
        self, backlog: Iterator[LogEntry], cursor: LogCursor, *, is_tail: bool
    ) -> Iterator[LogLine]:
        if first := next(backlog, None):
            if is_tail:
                cursor.floor_ns = max(cursor.floor_ns, time_of(first))
            yield from self._with_runs(cursor.advance(chain([first], backlog)))
        yield from self._follow(cursor)

    def _follow(self, cursor: LogCursor) -> Iterator[LogLine]:
        previous = None
        while not self._cancel.is_set():
            try:
                container = self._engine.container(self._observed.id)
                if container is None:
                    return
                self._started_at = container.started_at or 0.0
                current = (container.started_at, container.status)
                if current != previous or container.status == "running" or self._is_behind:
                    yield from self._with_runs(self._new_entries(cursor))
                previous = current
            except OperationFailed as error:
                if not error.is_transient:
                    raise
                previous = None
            except ToolMissing as error:
                if error.code != errors.UNREACHABLE:
                    raise
                previous = None  # the engine is restarting
            self._cancel.wait(0 if self._is_behind else _POLL_S)

    def _new_entries(self, cursor: LogCursor) -> Iterator[LogEntry]:
        self._is_behind = False
        entries = self._until_gap(self.fetch(cursor.resume_ns, "--follow"))
        first = next(entries, None)
        if first is None:
            return
        # The follower resumes before its last line, so that line should come again. If it does not, log
        # rotation has deleted it, and possibly later lines too.
        if time_of(first) > cursor.last_ns > 0:
            yield time_of(first), "stderr", LINES_LOST
        yield from cursor.advance(chain([first], entries))

    def _until_gap(self, batches: Iterable[list[LogEntry]]) -> Iterator[LogEntry]:
        """Yield log entries, but stop at a gap in their timestamps that log rotation may have caused.

        Only a gap that arose while the follower lagged behind counts, because the engine silently skips the
        files that it rotated meanwhile. The caller then runs `docker logs` again, which reads the files that
        still exist.
        """
        began_ns = self._engine_time_ns()
        last_ns = 0
        asked_ns = began_ns
        for batch in batches:
            for entry in sorted(batch, key=time_of):
                time_ns = time_of(entry)
                if began_ns < time_ns < asked_ns and time_ns - last_ns > _SHORTEST_FILE_NS and last_ns:
                    self._is_behind = True
                    return
                last_ns = time_ns
                yield entry
            asked_ns = self._engine_time_ns()

    def _engine_time_ns(self) -> int:
        return time.time_ns() + int(self._observed.clock_lead_s * SECOND)

    def fetch(self, since_ns: int, *flags: str) -> Iterator[list[LogEntry]]:
        engine = self._engine
        since = [f"--since={since_ns // SECOND}.{since_ns % SECOND:09}"] if since_ns else []
        parser = LogParser(engine.is_podman, int(self._started_at * SECOND))
        with command.start(engine.argv("logs", "--timestamps", *since, *flags, self._observed.id)) as running:
            for batch in running.line_batches(self._cancel):
                parser.now_ns = self._engine_time_ns()
                entries = []
                for stream, lines in batch:
                    entries += parser.parse(stream, lines)
                yield entries
                if len(entries) < _FEW_LINES and "--follow" not in flags:
                    time.sleep(_GATHER_S)
        error = EngineError(b"".join(parser.client_errors).decode("utf-8", "replace"))
        if not running.code or error.not_found or "marked for removal" in error.message:
            return
        if error.unreachable or error.connection_lost:
            raise errors.connection_lost(engine.endpoint, error.reason)
        if engine.container(self._observed.id) is not None:
            raise errors.operation_failed(f"cannot read the log of {self._observed.key}", error)

    def _with_runs(self, entries: Iterable[LogEntry]) -> Iterator[LogLine]:
        """Convert log entries to LogLines one at a time, each tagged with the run that printed it.

        A run lasts from one start of the container to its next exit.
        """
        return chain.from_iterable(self._batches_with_runs([entry] for entry in entries))

    def _batches_with_runs(self, batches: Iterable[list[LogEntry]]) -> Iterator[list[LogLine]]:
        """Convert batches of log entries to LogLines, each tagged with the container run that printed it.

        A run lasts from one start to the next exit. Its tag is the container's id and the time of its last
        exit before the line.
        """
        name = self._observed.key.name
        container = self._observed.id[:12]
        exits = [one.at_ns for one in self._engine.exits(self._observed.id)]
        runs = [container, *(f"{container}+{at_ns}" for at_ns in exits)]
        for entries in batches:
            yield [
                LogLine(name, time_ns / 1e9, stream, text, runs[bisect_right(exits, time_ns)])
                for time_ns, stream, text in entries
            ]
