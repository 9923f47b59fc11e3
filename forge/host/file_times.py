"""Detect changed files by their timestamps, without reading them: they may hold secrets."""

import hashlib
import os
import time
from contextlib import suppress
from itertools import chain
from pathlib import Path

from forge.host import cache_files
from forge.plan.restarts.editor_files import is_editor_file


class MountedFiles:
    """Detects changes in the mounts of a lab's services that have `restartOnChange`.

    Only a folder's time shows that a file was deleted, but an editor's swap file changes that time too.
    A recorded listing tells the two apart. Without the record, both count as a change.
    """

    def __init__(self, state_dir: Path) -> None:
        self._file = state_dir / "cache/mount-listings.json"

    def changed_since(self, service: str, path: Path, instant: float) -> bool:
        """Whether the file, or anything in the folder, was written, added or removed after a Unix time.

        Editors' temporary files are ignored. A *path* that does not exist gives False.
        """
        entries = _entries(path)
        # The ctime is compared, because `cp -p` and `mv` give a new file an old mtime.
        newer = [entry for entry, status in entries.items() if status.st_ctime > instant]
        if not newer:
            return False
        if not all(entry.is_dir() for entry in newer):
            return True
        return self._listing_since(service, path, instant) != _listing(entries)

    def record(self, service: str, path: Path, instant: float) -> None:
        """Record which files a service's mounted folder holds, so that a later deletion can be recognized.

        Nothing is recorded if the folder has changed since the Unix time *instant*, or was already recorded
        since then.
        """
        if not path.is_dir() or self._listing_since(service, path, instant):
            return
        listing = _listing(_entries(path))
        if not self.changed_since(service, path, instant):
            cache_files.update(self._file, {f"{service} {path}": [time.time(), listing]})

    def _listing_since(self, service: str, path: Path, instant: float) -> str:
        match cache_files.read(self._file).get(f"{service} {path}"):
            case [float(recorded_at), str(listing)] if recorded_at >= instant:
                return listing
            case _:
                return ""


def _entries(path: Path) -> dict[Path, os.stat_result]:
    inside = (entry for entry in path.rglob("*") if not is_editor_file(entry.name))
    found = {}
    for entry in chain((path,), inside):
        with suppress(OSError):
            found[entry] = entry.stat()
    return found


def _listing(entries: dict[Path, os.stat_result]) -> str:
    rows = sorted((str(entry), status.st_ino, status.st_mode) for entry, status in entries.items())
    return hashlib.sha256(ascii(rows).encode()).hexdigest()
