"""Record each overlay revision as it passes the operator, overlay-sync and the edge.

Polling only discovers a revision. Its time is the component's own: `generated_at` in the overlay, and
`accepted_at` in the /status of overlay-sync and of the edge. A lab runs on one machine, with one clock.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from e2e.lab.grid_lab import US, Lab
from e2e.runner.observations import ACCEPTED, RENDERED, SYNCED, Noted
from grid.contract.instants import read_instant

_POLL_S = 0.1


@dataclass
class Watch:
    """Poll the three components, one thread each, and append new revisions to *noted*."""

    lab: Lab
    noted: list[Noted]
    edge: str = US
    _stop: threading.Event = field(default_factory=threading.Event)

    @contextmanager
    def looking(self) -> Iterator[Watch]:
        readers = (self._rendered, self._synced, self._accepted)
        threads = [threading.Thread(target=self._poll, args=(read,), daemon=True) for read in readers]
        for thread in threads:
            thread.start()
        try:
            yield self
        finally:
            self._stop.set()
            for thread in threads:
                thread.join(30)

    def _poll(self, read: Callable[[], Noted | None]) -> None:
        last = -1
        while not self._stop.is_set():
            with suppress(Exception):  # scenarios stop these components; a step reports a missing revision
                found = read()
                if found is not None and found.revision != last:
                    last = found.revision
                    self.noted.append(found)
            self._stop.wait(_POLL_S)

    def _rendered(self) -> Noted | None:
        overlay = self.lab.rendered(self.edge)
        if overlay.generated_at is None:
            return None
        return Noted(overlay.generated_at, RENDERED, overlay.revision or 0, overlay)

    def _synced(self) -> Noted:
        status = self.lab.sync_status(self.edge)
        return Noted(read_instant(status["accepted_at"]), SYNCED, int(status["revision"]))

    def _accepted(self) -> Noted | None:
        accepted = self.lab.edge_status(self.edge).accepted
        if accepted is None:
            return None
        return Noted(accepted.accepted_at, ACCEPTED, accepted.revision or 0)
