"""Interface to the files in an environment's root and state directory."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol


@dataclass(frozen=True, slots=True)
class Seen:
    """The mtime and size of a path when it was read; -1 if it did not exist."""

    path: str
    mtime_ns: int
    size: int

    def to_json(self) -> list[str | int]:
        return [self.path, self.mtime_ns, self.size]

    @classmethod
    def parse(cls, value: Sequence[Any]) -> Seen:
        path, mtime_ns, size = value
        return cls(str(path), int(mtime_ns), int(size))


class Files(Protocol):
    """File access by forge.yaml paths: `.forge/...` is the state directory, others are relative to the
    file.
    """

    def within(self, root: str) -> Files:
        """Return a view whose paths may reach up to spec.root (`.`, `..`, `../..`)."""
        ...

    @property
    def config_dir(self) -> Path:
        """The directory of forge.yaml, where commands run."""
        ...

    def path(self, path: str) -> Path:
        """Resolve a path. Raises OperationFailed FG0731 if it escapes the root, even through a symlink."""
        ...

    def read(self, path: str) -> bytes:
        """Read a file. Raises OperationFailed FG0732 if it is missing or unreadable."""
        ...

    def exists(self, path: str) -> bool: ...

    def digest(self, path: str) -> str:
        """Return the hex SHA-256 of a file of any size."""
        ...

    def folder(self, path: str) -> tuple[str, ...] | None:
        """List a directory in sorted order, or return None if the path is not a directory."""
        ...

    def seen(self) -> tuple[Seen, ...]:
        """Return the paths read or listed so far."""
        ...

    def is_current(self, seen: Seen) -> bool:
        """Whether the path is unchanged since it was read."""
        ...

    def write(self, path: str, data: bytes, mode: int = 0o644) -> None:
        """Write a file atomically, creating its parents. Raises OperationFailed FG0731 or FG0756."""
        ...

    def remove(self, path: str) -> None:
        """Delete a file, if present, and any directories under `.forge/runtime` that become empty."""
        ...
