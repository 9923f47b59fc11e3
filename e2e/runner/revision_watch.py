"""Record each overlay revision as it passes the operator, overlay-sync and the edge.

Polling only discovers a revision. Its time is the component's own: `generated_at` in the overlay, and
`accepted_at` in the /status of overlay-sync and of the edge. A lab runs on one machine, with one clock.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from e2e.lab.grid_lab import US, GridLab
from e2e.runner.observations import ACCEPTED, RENDERED, SYNCED, RevisionEvent
from grid.contract.instants import read_instant

_POLL_S = 0.1


@dataclass
class RevisionWatch:
    """Polls the operator, overlay-sync and the edge, and appends each new overlay revision to *events*.

    Each component is polled in its own thread.
    """

    lab: GridLab
    events: list[RevisionEvent]
    edge: str = US
    poll_s: float = _POLL_S
    _stop: threading.Event = field(default_factory=threading.Event)

    @contextmanager
    def running(self) -> Iterator[RevisionWatch]:
        readers = (self._read_operator, self._read_sync, self._read_edge)
        threads = [threading.Thread(target=self._poll, args=(read,), daemon=True) for read in readers]
        for thread in threads:
            thread.start()
        try:
            yield self
        finally:
            self._stop.set()
            for thread in threads:
                thread.join(30)

    def _poll(self, read: Callable[[], RevisionEvent | None]) -> None:
        last = -1
        while not self._stop.is_set():
            with suppress(Exception):  # scenarios stop these components; a step reports a missing revision
                found = read()
                if found is not None and found.revision != last:
                    last = found.revision
                    self.events.append(found)
            self._stop.wait(self.poll_s)

    def _read_operator(self) -> RevisionEvent | None:
        overlay = self.lab.read_overlay(self.edge)
        if overlay.generated_at is None:
            return None
        return RevisionEvent(overlay.generated_at, RENDERED, overlay.revision or 0, overlay)

    def _read_sync(self) -> RevisionEvent:
        status = self.lab.sync_status(self.edge)
        return RevisionEvent(read_instant(status["accepted_at"]), SYNCED, int(status["revision"]))

    def _read_edge(self) -> RevisionEvent | None:
        accepted = self.lab.edge_status(self.edge).accepted
        if accepted is None:
            return None
        return RevisionEvent(accepted.accepted_at, ACCEPTED, accepted.revision or 0)
