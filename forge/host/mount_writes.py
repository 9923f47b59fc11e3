"""Tell whether anything has written to a mounted file or folder."""

import os
from collections import deque
from pathlib import Path

_NO_DATA = (".forge", ".git", "__pycache__")
_MAX_ENTRIES = 50_000
"""The most files and folders that Forge lists below one mount when it looks for writes.

A larger tree is assumed to have been written, because listing it for each fault of a sweep would be slow.
"""


class MountWatch:
    """Detects whether a file or folder has changed since the watch was created.

    A path that cannot be listed completely counts as written. Changes in .git, .forge and __pycache__ are
    ignored.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._first = _Listing(path)
        self._is_written = not self._first.is_whole

    def is_written(self) -> bool:
        if not self._is_written:
            now = _Listing(self._path)
            self._is_written = not now.is_whole or now.changed_at != self._first.changed_at
        return self._is_written


class _Listing:
    """A snapshot of a path: the change time of each file below it, and 0 for each folder.

    `is_whole` is False if some of it could not be listed.
    """

    def __init__(self, path: Path) -> None:
        self.changed_at: dict[Path, float] = {}
        self.is_whole = True
        pending = deque([path])
        while pending and len(self.changed_at) <= _MAX_ENTRIES:
            try:
                pending += self._read(pending.popleft())
            except OSError:  # such as a database's folder, a socket or a device
                self.is_whole = False
        if pending:
            self.is_whole = False

    def _read(self, path: Path) -> list[Path]:
        """Record the ctime of the file *path*, or of each file in the folder *path*, in `changed_at`.

        Returns the subfolders that remain to be read.
        """
        if path.is_file():
            self.changed_at[path] = path.stat().st_ctime
            return []
        folders = []
        for entry in list(os.scandir(path)) if path.exists() else ():
            if entry.name in _NO_DATA:
                continue
            if entry.is_dir(follow_symlinks=False):
                folders.append(Path(entry))
                self.changed_at[Path(entry)] = 0.0
            else:
                self.changed_at[Path(entry)] = entry.stat(follow_symlinks=False).st_ctime
        return folders
