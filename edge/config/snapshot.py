"""Tell whether the files that a configuration was built from have changed since they were read."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path


@dataclass(slots=True)
class FileSnapshot:
    """The content hashes of the files that a configuration was built from, to detect later changes.

    Each file's first recorded hash is kept. It is None if the file was missing, unreadable or not a regular
    file.
    """

    _hashes: dict[Path, bytes | None] = field(default_factory=dict, repr=False)

    def add(self, file: Path, content: bytes) -> None:
        """Record the hash of *content*, read from a regular file, unless the file is already recorded."""
        self._hashes.setdefault(file, sha256(content).digest())

    def add_before_reading(self, files: Iterable[Path]) -> None:
        """Record the current hash of each of *files*, unless it is already recorded.

        Use this for files that may not exist, or that a library reads by their path.
        """
        for file in files:
            if file not in self._hashes:
                self._hashes[file] = _hash(file)

    def is_current(self) -> bool:
        """Return whether no file was changed, created or deleted since it was recorded."""
        return all(_hash(file) == known for file, known in self._hashes.items())


def _hash(file: Path) -> bytes | None:
    try:
        if not file.is_file():  # a pipe can be read only once
            return None
        return sha256(file.read_bytes()).digest()
    except OSError:
        return None
