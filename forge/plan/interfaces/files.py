"""Interface to the files in an environment's root and state directory."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol


@dataclass(frozen=True, slots=True)
class Seen:
    """A file or folder as it was when it was read: mtime_ns and size as stat gives them, -1 where
    there was none."""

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
    """Files below the environment's root and its state directory. Paths as forge.yaml writes them:
    `.forge/...` is the state directory, wherever that is; all else is relative to the file's folder."""

    def within(self, root: str) -> Files:
        """The same files, where paths may lead up to spec.root (`.`, `..`, `../..`); as they are they
        stay in the folder of forge.yaml. What either sees, both have seen."""
        ...

    @property
    def config_dir(self) -> Path:
        """The folder of forge.yaml: where commands run."""
        ...

    def path(self, path: str) -> Path:
        """Where that is on this machine. Raises OperationFailed FG0731 when it leaves the root, be it by
        a symlink."""
        ...

    def read(self, path: str) -> bytes:
        """Raises OperationFailed FG0732 when it is not there or cannot be read."""
        ...

    def exists(self, path: str) -> bool: ...

    def digest(self, path: str) -> str:
        """Hex SHA-256 of its content, however long that is."""
        ...

    def folder(self, path: str) -> tuple[str, ...] | None:
        """Names in a folder, sorted; None where path is no folder."""
        ...

    def seen(self) -> tuple[Seen, ...]:
        """What was read and listed through this port so far, as it was then."""
        ...

    def is_current(self, seen: Seen) -> bool:
        """Whether that path is still as it was."""
        ...

    def write(self, path: str, data: bytes, mode: int = 0o644) -> None:
        """Replaces it by rename; folders on the way are made. Raises OperationFailed FG0731, FG0756."""
        ...

    def remove(self, path: str) -> None:
        """Takes a file away, with the folders below `.forge/runtime` it leaves empty. One that is gone is
        a success."""
        ...
