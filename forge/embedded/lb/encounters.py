"""Record that a partition or a link has applied to a connection, which shows that a fault met traffic.

Each has a file in the cluster's directory, with the Unix time at which that last happened.
"""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path

PARTITION = "partition"


def record(folder: Path, cause: str) -> None:
    """Save the current time as the last at which traffic met a partition or a link.

    Args:
        cause: PARTITION, or the peer of a link.
    """
    with suppress(OSError):  # a relay must go on, even on a full disk
        _path(folder, cause).write_text(f"{time.time()}", encoding="utf-8")


def has_happened(folder: Path, cause: str, since: float) -> bool:
    try:
        text = _path(folder, cause).read_text(encoding="utf-8")
    except FileNotFoundError:
        return False
    return not text or float(text) >= since  # it is empty while it is being written


def _path(folder: Path, cause: str) -> Path:
    return folder / f"met.{cause.replace('/', '.')}"
