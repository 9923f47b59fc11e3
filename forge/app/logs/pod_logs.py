"""Read a container's log, and follow it across restarts without repeating a line."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from threading import Event

from forge.app.logs.pods import POLL_S
from forge.errors import ForgeError
from forge.plan.interfaces.host import LogLine
from forge.plan.interfaces.kube import Kube, LogQuery
from forge.plan.interfaces.progress import Cancel
from forge.stack.pods.pod_containers import PodContainer

MAX_FAILURES = 5
"""The number of consecutive read errors after which a followed log is reported as unreadable.

A few errors are normal while a container is being replaced.
"""


def stored_lines(kube: Kube, container: PodContainer, tail: int | None, since: float) -> list[LogLine]:
    """Return the log lines of a container's current and previous run, which are all that a kubelet keeps.

    Lines from before the Unix time *since* are left out. With *tail*, at most that many last lines are
    returned.
    """
    query = replace(container.log, tail=tail, since=since)
    lines = list(_read(kube, container, query))
    if container.restarts and (tail is None or len(lines) < tail):
        # While a container waits in CrashLoopBackOff, its current and its previous log are the same. Only
        # earlier lines are therefore taken from the previous log.
        earlier = _read(kube, container, replace(query, previous=True))
        lines = [line for line in earlier if not lines or line.at < lines[0].at] + lines
    return lines[-tail:] if tail else lines


def stream_stored(kube: Kube, container: PodContainer, tail: int | None, since: float) -> Iterator[LogLine]:
    """Yield the lines of the container's last two runs, without holding a whole log in memory."""
    if tail is not None:
        yield from stored_lines(kube, container, tail, since)
        return
    if container.restarts:
        for line in _read(kube, container, replace(container.log, since=since, previous=True)):
            since = max(since, line.at)
            yield line
    yield from _read(kube, container, replace(container.log, since=since))


class ContainerFollower:
    """Follows the log of one pod's container across restarts, and passes each new line to *emit*.

    Lines from before the Unix time *since* are skipped.
    """

    def __init__(
        self,
        kube: Kube,
        container: PodContainer,
        since: float,
        emit: Callable[[LogLine], None],
        on_error: Callable[[ForgeError], None] = lambda _: None,
    ) -> None:
        self._kube = kube
        self._container = container
        self._since = since
        self._emit = emit
        self._on_error = on_error
        self._changed = Event()
        self._is_gone = False

    def update(self, container: PodContainer, *, is_gone: bool) -> None:
        self._container = container
        self._is_gone = is_gone
        self._changed.set()

    def run(self, cancel: Cancel) -> None:
        restarts = 0
        failures = 0
        while not cancel.is_set() and not self._is_gone:
            self._changed.clear()
            container = self._container
            is_complete = False
            try:
                # A container can start and crash between two reads. The output of that run is only in the
                # previous log.
                if container.restarts > restarts:
                    self._send(container, replace(container.log, previous=True))
                    restarts = container.restarts
                self._send(container, replace(container.log, follow=True))
                is_complete = not container.is_running
                failures = 0
            except ForgeError as error:
                failures += 1
                if failures == MAX_FAILURES:
                    self._on_error(error)
            self._changed.wait(None if is_complete else POLL_S)

    def _send(self, container: PodContainer, query: LogQuery) -> None:
        for line in _read(self._kube, container, replace(query, since=self._since)):
            self._since = max(self._since, line.at)
            self._emit(line)


def _read(kube: Kube, container: PodContainer, query: LogQuery) -> Iterator[LogLine]:
    run = container.restarts - 1 if query.previous else container.restarts
    for at, text in kube.timed_log(query):
        yield LogLine(container.label, at, "stdout", text, str(run))  # Kubernetes merges the two streams
