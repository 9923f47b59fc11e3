"""Read-only access to the files that forge.yaml references, for validation."""

import errno
import io
import os
import posixpath
from collections.abc import Callable
from enum import StrEnum
from pathlib import Path
from typing import Protocol

from forge.text import text_of
from praxis_frozen import Frozen

MAX_TEMPLATE_BYTES = 1024 * 1024
"""The maximum size of a template file, or of a file that forge.yaml includes."""


class Found(StrEnum):
    """What a path in forge.yaml points to, after following symlinks. OUTSIDE: it escapes spec.root."""

    FILE = "file"
    DIRECTORY = "directory"
    MISSING = "missing"
    OUTSIDE = "outside"


class Files(Protocol):
    """Look up files by paths relative to forge.yaml. `root` is spec.root."""

    def find(self, path: str, root: str) -> Found: ...

    def root_for(self, path: str, root: str) -> str:
        """Return the nearest parent of *root* that holds what *path* points to."""
        ...

    def read(self, path: str, root: str) -> str | None:
        """Return the file's text, or None if it is missing, undecodable, too large or outside the root."""
        ...


class NoFiles(Frozen):
    """Treat every file as present but unreadable, for configuration that was not loaded from disk."""

    def find(self, path: str, root: str) -> Found:  # noqa: ARG002 - required by the protocol
        return Found.FILE

    def root_for(self, path: str, root: str) -> str:  # noqa: ARG002 - required by the protocol
        return root

    def read(self, path: str, root: str) -> str | None:  # noqa: ARG002 - required by the protocol
        return None


class FolderFiles(Frozen):
    """Finds and reads the files that forge.yaml references on disk, relative to its *folder*.

    `on_read` is called with each file's path before it is read.
    """

    folder: Path
    on_read: Callable[[Path], None] = lambda _: None

    def find(self, path: str, root: str) -> Found:
        target = self._inside(path, root)
        if target is None:
            return Found.OUTSIDE
        try:
            return Found.DIRECTORY if target.is_dir() else Found.FILE if target.exists() else Found.MISSING
        except OSError:
            return Found.MISSING

    def root_for(self, path: str, root: str) -> str:
        common = os.path.commonpath([os.path.realpath(self.folder / one) for one in (path, root)])
        return os.path.relpath(common, os.path.realpath(self.folder))

    def read(self, path: str, root: str) -> str | None:
        target = self._inside(path, root)
        if target is None:
            return None
        self.on_read(target)
        try:
            if not target.is_file() or target.stat().st_size > MAX_TEMPLATE_BYTES:
                return None
            text = text_of(target.read_bytes())
            return io.StringIO(text, newline=None).read()
        except OSError, UnicodeDecodeError:
            return None

    def _inside(self, path: str, root: str) -> Path | None:
        """Return the absolute path with symlinks resolved, or None if it is outside *root*.

        A path that cannot be resolved also gives None.
        """
        try:
            boundary = resolve(self.folder / root)
            target = resolve(self.folder / path)
        except OSError, ValueError:
            return None
        return target if target.is_relative_to(boundary) else None


def resolve(path: Path) -> Path:
    """Resolve a path that need not exist. A symlink loop raises OSError."""
    resolved = path.resolve()
    try:
        resolved.stat()
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise
    return resolved


def escapes_root(path: str, root: str) -> bool:
    """Whether a relative path climbs above *root*, judged by its `..` segments without reading the disk.

    *root* is `.` or a parent directory such as `../..`.
    """
    return _parent_levels(path) > _parent_levels(root)


def _parent_levels(path: str) -> int:
    parts = posixpath.normpath(path).split("/")
    return next((i for i, part in enumerate(parts) if part != ".."), len(parts))
