"""Record which addresses of the lab each pod has connected to.

A pod's connections to a service pass no relay, so `fault refuse` cannot reach them. These records tell it
whether there are any. Each container has a file with one address a line.
"""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

FOLDER = "pod-calls"
"""The name of the records' folder, in the folder of a cluster."""


class PodCalls:
    """Writes the records of one cluster's containers to *folder*."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._recorded: dict[str, set[str]] = {}

    def note(self, process: str, address: str) -> None:
        recorded = self._recorded.setdefault(process, set())
        if address in recorded:
            return
        recorded.add(address)
        # The pod's `connect` waits for this call, and must succeed even on a full disk.
        with suppress(OSError):
            self._folder.mkdir(exist_ok=True)
            with (self._folder / process).open("a", encoding="utf-8") as file:
                file.write(f"{address}\n")

    def forget(self, process: str) -> None:
        self._recorded.pop(process, None)
        with suppress(OSError):
            (self._folder / process).unlink()


def has_called(folder: Path, processes: Iterable[str], address: str) -> bool:
    """Return True if one of these containers has connected to the address."""
    for process in processes:
        with suppress(FileNotFoundError):
            if address in (folder / process).read_text(encoding="utf-8").split():
                return True
    return False
