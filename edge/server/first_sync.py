"""Track whether a new gateway's key or usage file still awaits its first sync with the store.

Until then the gateway is not ready, since it would refuse everybody's key or admit used-up budgets. An empty
marker file `NAME.joining` keeps that state across a restart. A gateway without a marker stays ready in an
outage of the store.
"""

import logging
import os
from contextlib import suppress
from pathlib import Path

log = logging.getLogger("edge.store")


def awaits_first_sync(file: Path) -> bool:
    return not os.path.lexists(file) or os.path.lexists(_marker(file))


def _marker(file: Path) -> Path:
    return Path(f"{file}.joining")


class FirstSync:
    """Tracks whether a new key or usage *file* still awaits its first sync with the shared store.

    Create this before anything writes the file.

    Attributes:
        is_awaited: True while the file still lacks the store's data.
    """

    def __init__(self, file: Path) -> None:
        self._file = file
        self._marker = _marker(file)
        self.is_awaited = False
        if awaits_first_sync(file):
            self.begin()

    def begin(self) -> None:
        if not self.is_awaited:
            log.info("not ready until the store has filled a new file", extra={"file": str(self._file)})
        self.is_awaited = True
        # If the directory is not writable, the code that writes the file itself reports the error.
        with suppress(OSError):
            self._marker.touch()

    def end(self) -> None:
        if self.is_awaited:
            self.is_awaited = False
            with suppress(OSError):
                self._marker.unlink()
