"""Tell whether anything has written to a mounted file or folder."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

_NO_DATA = (".forge", ".git", "__pycache__")
_MAX_ENTRIES = 50_000
"""A larger folder counts as written, because it is listed again for each round of a sweep."""


class MountWatch:
    """Compares a path with what it was at first. One that cannot be listed counts as written."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._first = _listing(path)
        self._is_written = self._first is None

    def is_written(self) -> bool:
        self._is_written = self._is_written or _listing(self._path) != self._first
        return self._is_written


def changed_files(path: Path, since: float) -> list[Path]:
    """List the files at or below a path that have changed after a Unix time."""
    return sorted(file for file, at in (_listing(path) or {}).items() if at > since)


def _listing(path: Path) -> dict[Path, float] | None:
    """Return when each file last changed, and 0 for each folder. None if that does not show all writes."""
    found = {}
    try:
        if path.is_file():
            return {path: path.stat().st_ctime}
        for file, at in _entries(path) if path.exists() else ():
            found[file] = at
            if len(found) > _MAX_ENTRIES:
                return None
    except OSError:  # also for a socket or a device
        return None
    return found


def _entries(folder: Path) -> Iterator[tuple[Path, float]]:
    for entry in list(os.scandir(folder)):
        if entry.name in _NO_DATA:
            continue
        if entry.is_dir(follow_symlinks=False):
            yield Path(entry), 0.0
            yield from _entries(Path(entry))
        else:
            yield Path(entry), entry.stat(follow_symlinks=False).st_ctime
