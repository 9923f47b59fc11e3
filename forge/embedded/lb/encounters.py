"""Record when a partition or an impaired link last affected a connection to an embedded cluster.

This is the evidence that a network fault affected real traffic. The partition and each link have a file in
the cluster's directory, which holds that Unix time.
"""

import time
from contextlib import suppress
from pathlib import Path

PARTITION = "partition"


def record(folder: Path, cause: str) -> None:
    """Save the current time as the last at which a partition or an impaired link affected a connection.

    Args:
        cause: PARTITION, or the name of the peer at the other end of the impaired link.
    """
    # The relay that calls this must keep forwarding traffic, even on a full disk.
    with suppress(OSError):
        _path(folder, cause).write_text(f"{time.time()}", encoding="utf-8")


def has_happened(folder: Path, cause: str, since: float) -> bool:
    """Return whether the partition or link *cause* affected a connection at or after Unix time *since*."""
    try:
        text = _path(folder, cause).read_text(encoding="utf-8")
    except FileNotFoundError:
        return False
    # The file is empty only while the daemon is rewriting it, which means that traffic is being affected at
    # this moment.
    return not text or float(text) >= since


def _path(folder: Path, cause: str) -> Path:
    return folder / f"met.{cause.replace('/', '.')}"
