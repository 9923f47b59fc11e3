"""`service logs`: merge the logs of several services without duplicates.

Stored lines are merged by time. With --follow, one thread per service streams its log across restarts and
replacements until the service is removed.
"""

from __future__ import annotations

import heapq
import queue
import threading
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from forge.app import lab as labs
from forge.app.lab import Lab
from forge.app.services import LiveServices, observe_services, select_services
from forge.errors import ForgeError, OperationFailed
from forge.plan.interfaces.host import Host, LogLine
from forge.plan.interfaces.progress import Cancel
from forge.plan.values import Key, Observed, RecordPhase

_MAX_FAILURES = 5
"""Consecutive read errors before giving up; a few are normal while a service is replaced."""

_REMOVED_AFTER_S = 2.0
"""Seconds a service must be absent, and not being recreated, before its follower stops."""


@dataclass(frozen=True, slots=True)
class LogRequest:
    """`tail` is the number of lines per service, or None for all. `since` is in Unix seconds."""

    names: tuple[str, ...] = ()
    tail: int | None = None
    since: float | None = None
    follow: bool = False


def logs(
    lab: Lab, request: LogRequest, cancel: Cancel, open_host: labs.HostFactory = labs.open_host
) -> Iterator[LogLine]:
    """Yield log lines until the logs end or *cancel* is set. Raises UsageError for an unknown service."""
    found = observe_services(lab, open_host)
    instances = select_services(found, request.names)
    if not request.follow:
        sources = [found.host.logs(t, tail=request.tail, since=request.since) for t in instances]
        yield from heapq.merge(*sources, key=lambda line: line.at)
        return
    yield from _follow(lab, found, instances, request, cancel)


def longest_name(lab: Lab, names: Sequence[str], open_host: labs.HostFactory = labs.open_host) -> int:
    """Return the length of the longest service name, for aligning prefixes."""
    return max((len(t.key.name) for t in select_services(observe_services(lab, open_host), names)), default=0)


def _follow(
    lab: Lab, found: LiveServices, instances: Sequence[Observed], request: LogRequest, cancel: Cancel
) -> Iterator[LogLine]:
    lines: queue.Queue[LogLine | ForgeError | None] = queue.Queue(maxsize=1000)
    for instance in instances:
        follower = _LogFollower(lab, found.host, instance, request, cancel, lines)
        threading.Thread(target=follower.run, name=f"logs {instance.key}", daemon=True).start()
    open_followers = len(instances)
    while open_followers and not cancel.is_set():
        try:
            item = lines.get(timeout=0.2)
        except queue.Empty:
            continue
        if item is None:
            open_followers -= 1
        elif isinstance(item, ForgeError):
            raise item
        else:
            yield item


class _LogCursor:
    """The lines with the latest timestamp, so that resuming from that time repeats none."""

    def __init__(self) -> None:
        self.at: float | None = None
        self._lines: list[LogLine] = []

    def add(self, line: LogLine) -> None:
        if line.at != self.at:
            self.at, self._lines = line.at, []
        self._lines.append(line)

    def is_new(self, line: LogLine) -> bool:
        return self.at is None or line.at > self.at or (line.at == self.at and line not in self._lines)


class _LogFollower:
    """Streams one service's log across restarts and replacements."""

    def __init__(
        self,
        lab: Lab,
        host: Host,
        instance: Observed,
        request: LogRequest,
        cancel: Cancel,
        lines: queue.Queue[LogLine | ForgeError | None],
    ) -> None:
        self._lab = lab
        self._host = host
        self._thing = instance
        self._request = request
        self._cancel = cancel
        self._lines = lines
        self._last = _LogCursor()

    def run(self) -> None:
        try:
            self._run()
        except ForgeError as error:
            self._put(error)
        finally:
            self._put(None)

    def _run(self) -> None:
        tail, since, failures = self._request.tail, self._request.since, 0
        instance: Observed | None = self._thing
        while instance is not None and not self._cancel.is_set():
            seen = _LogCursor()
            try:
                for line in self._host.logs(
                    instance, tail=tail, since=since, follow=True, cancel=self._cancel
                ):
                    if self._last.is_new(line):
                        seen.add(line)
                        self._put(line)
            except OperationFailed:
                failures = 0 if seen.at else failures + 1
                if failures == _MAX_FAILURES:
                    raise
                self._cancel.wait(0.1)
            self._last = seen if seen.at else self._last
            tail, since = None, self._last.at or since
            instance = self._successor(instance)

    def _put(self, item: LogLine | ForgeError | None) -> None:
        while not self._cancel.is_set():
            try:
                self._lines.put(item, timeout=0.2)
            except queue.Full:
                continue
            return

    def _successor(self, gone: Observed) -> Observed | None:
        """Return the service or its replacement, or None once it is permanently removed."""
        waited = 0.0
        while waited < _REMOVED_AFTER_S and not self._cancel.wait(0.1):
            record = self._record(gone.key)
            again = self._host.inspect_service(gone.key, record[1]) if record else None
            if again is not None:
                return again
            recreating = record is not None and record[0] is not RecordPhase.CREATED
            waited = 0.0 if recreating else waited + 0.1
        return None

    def _record(self, key: Key) -> tuple[RecordPhase, str] | None:
        state = self._lab.store.read()
        record = state.resources.get(key) if state is not None else None
        return (record.phase, record.name) if record is not None else None
