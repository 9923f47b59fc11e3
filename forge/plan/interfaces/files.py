"""Interface to the files in an environment's root and state directory."""

from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

from forge.errors import OperationFailed
from forge.plan.build_context.ignore import DockerIgnore

ANY_ROOT = "../" * 8
"""A root for `Files.within` that allows any path, for files that spec.root does not confine."""

EXECUTABLE = " executable"
"""The suffix of an executable file's digest in `Files.tree`, because a build also copies that bit."""


class FileTooLarge(OperationFailed):
    """A file exists, and is larger than Forge reads."""


class Files(Protocol):
    """Reads and writes files by the paths that forge.yaml uses.

    `.forge/...` means the state directory. Other paths are relative to forge.yaml.
    """

    def within(self, root: str) -> Files:
        """Return a `Files` that allows any path below *root*, which is spec.root (`.`, `..`, `../..`)."""
        ...

    def unwatched(self) -> Files:
        """Return a `Files` whose reads do not add files to those that `up --watch` watches."""
        ...

    @property
    def config_dir(self) -> Path:
        """The directory of forge.yaml, where commands run."""
        ...

    def path(self, path: str) -> Path:
        """Return the absolute location of a path that is written as in forge.yaml.

        Raises OperationFailed FG0731 if it lies outside the allowed root, even through a symlink.
        """
        ...

    def read(self, path: str) -> bytes:
        """Read a file. Raises OperationFailed FG0732 if it is missing or unreadable."""
        ...

    def exists(self, path: str) -> bool: ...

    def digest(self, path: str) -> str:
        """Return the hex SHA-256 of a file of any size."""
        ...

    def save_digests(self) -> None:
        """Cache the digests of large files on disk for the next command.

        Call it only under the lab's lock.
        """
        ...

    def folder(self, path: str) -> tuple[str, ...] | None:
        """List a directory in sorted order, or return None if the path is not a directory."""
        ...

    def tree(self, path: str, ignored: DockerIgnore) -> Iterator[tuple[str, str]]:
        """Yield the relative path and hex SHA-256 of each file below a directory, in sorted order.

        A symlink is not followed, as in a build: it yields `link TARGET`. An executable file's digest ends
        with `EXECUTABLE`.
        """
        ...

    def write(self, path: str, data: bytes, mode: int = 0o644) -> None:
        """Write a file atomically, creating its parents. Raises OperationFailed FG0731 or FG0756."""
        ...

    def make_parent(self, path: str) -> None:
        """Create the directory of a file that a command will write. Raises like `write`."""
        ...

    def remove(self, path: str) -> None:
        """Delete a file, if present, and any directories under `.forge/runtime` that become empty."""
        ...
