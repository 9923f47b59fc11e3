"""Remember the digests of large files, so that an `up` does not read an unchanged build context again.

A file counts as unchanged while its inode, size and both times are the same. Small files are always read:
that costs little, and the plain digest of a short secret could be guessed.
"""

import hashlib
import json
import os
import time
from contextlib import suppress
from pathlib import Path

from forge import atomic

FILE = "cache/file-digests.json"
LARGE = 256 * 1024
_SETTLED_S = 3.0
"""How many seconds a file must be unchanged before its digest is cached.

A file system's clock is coarse, so a file that has just changed may change again and keep its times.
"""


class DigestCache:
    """A lab's cache of the SHA-256 digests of large files. A missing or damaged cache counts as empty."""

    def __init__(self, state_dir: Path) -> None:
        self._file = state_dir / FILE
        self._stored: dict[str, str] | None = None
        self._used: dict[str, str] = {}

    def digest(self, path: Path) -> str:
        """Return the hex SHA-256 of a file. Raises OSError."""
        with path.open("rb", buffering=0) as file:
            status = os.fstat(file.fileno())
            if status.st_size < LARGE:
                return hashlib.sha256(file.read()).hexdigest()
            stamp = f"{path} {status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"
            is_settled = time.time() - status.st_ctime > _SETTLED_S
            digest = self._used.get(stamp) or self._read().get(stamp)
            if digest is None:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
        if is_settled:
            self._used[stamp] = digest
        return digest

    def save(self) -> None:
        """Replace the cache file's content with the digests that this command has used, if it used any.

        A failure to write is ignored, because it only makes the next command slower.
        """
        if self._used and self._used != self._read():
            with suppress(OSError):
                self._file.parent.mkdir(mode=0o700, exist_ok=True)
                atomic.write(self._file, json.dumps(self._used).encode())

    def _read(self) -> dict[str, str]:
        if self._stored is None:
            try:
                self._stored = dict(json.loads(self._file.read_bytes()))
            except OSError, ValueError, TypeError:
                self._stored = {}
        return self._stored
