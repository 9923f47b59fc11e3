"""Read the overlay file with a size limit, and replace it atomically."""

import contextlib
import errno
from pathlib import Path

from grid import atomic
from grid.contract.strict_json import MAX_BYTES


def read(path: Path) -> bytes | None:
    """Return the overlay file's content, or None if it is missing. Raises OSError.

    At most MAX_BYTES + 1 bytes are read, which is enough to tell that a file is too large.
    """
    _must_be_file(path)
    try:
        with path.open("rb") as file:
            return file.read(MAX_BYTES + 1)
    except FileNotFoundError:
        return None


def replace(path: Path, data: bytes) -> None:
    """Replace a file atomically, creating its directory if needed. Raises OSError."""
    _must_be_file(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    atomic.write(path, data, 0o644)  # the gateway runs as another user, and overlays contain no secrets


def sweep(path: Path, now: float) -> None:
    """Delete temporary files left by killed processes. Those under a minute old may still be in use."""
    for left in path.parent.glob(f".{path.name}.*"):
        with contextlib.suppress(OSError):
            if left.stat().st_mtime < now - 60:
                left.unlink()


def _must_be_file(path: Path) -> None:
    """Raise OSError if *path* is a pipe, a device or a file in /dev, such as /dev/stdout.

    The atomic rename would replace it with a regular file.
    """
    is_special = path.exists() and not path.is_file() and not path.is_dir()
    if is_special or path.parent == Path("/dev"):
        raise OSError(errno.EINVAL, "not a regular file", str(path))
