"""Read the secret files that filters name, and the error of a filter that cannot be built."""

import os
import stat
from dataclasses import dataclass, field
from pathlib import Path

from edge.config.snapshot import FileSnapshot

_MAX_SECRET = 64 * 1024


class FilterConfigError(Exception):
    """A filter cannot be built as configured. `path` locates the problem within its options."""

    def __init__(self, why: str, *path: str | int) -> None:
        super().__init__(why)
        self.why, self.path = why, path


@dataclass(slots=True)
class SecretReader:
    """Read secret files for filters, recording their paths so that they can be watched.

    Attributes:
        seen: The files that the configuration needs.
        optional: The files that the configuration uses if they exist.
        snapshot: The hashes of the files when they were read.
    """

    seen: set[Path] = field(default_factory=set)
    optional: set[Path] = field(default_factory=set)
    snapshot: FileSnapshot = field(default_factory=FileSnapshot)

    def read(self, path: str, *at: str | int, limit: int = _MAX_SECRET) -> bytes:
        """Read a file of at most *limit* bytes. Raises FilterConfigError, which never quotes the content."""
        file = Path(path)
        self.seen.add(file)
        try:
            with file.open("rb") as opened:
                content = opened.read(limit + 1)
                is_regular = stat.S_ISREG(os.fstat(opened.fileno()).st_mode)
        except OSError as error:
            raise FilterConfigError(f"{path} cannot be read: {error.strerror}", *at) from None
        if len(content) > limit:
            raise FilterConfigError(f"{path} is larger than {limit} bytes", *at)
        if is_regular:  # a pipe can be read only once
            self.snapshot.add(file, content)
        return content

    def watch_optional(self, file: Path) -> None:
        """Watch a file that may come or go. Call this before checking whether it exists."""
        self.optional.add(file)
        self.snapshot.add_before_reading([file])
