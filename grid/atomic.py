"""Replace a file so that a reader or a crash sees the old or the new one.

Grid, Edge and E2E share this writer. Forge has its own, since neither it nor Grid imports the other.
"""

from __future__ import annotations

import contextlib
import os
import tempfile
from pathlib import Path


def write(path: Path, data: bytes, mode: int, owner: tuple[int, int] | None = None) -> None:
    """Replace a file durably, with exactly this mode. Raises OSError, leaving the old content.

    owner: the user and group ID to give it, as far as this process may.
    """
    descriptor, temporary = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        for ids in ((owner[0], -1), (-1, owner[1])) if owner else ():
            with contextlib.suppress(PermissionError):
                os.chown(temporary, *ids)
        Path(temporary).chmod(mode)
        Path(temporary).rename(path)
    except BaseException:
        with contextlib.suppress(OSError):
            Path(temporary).unlink()
        raise
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)
