"""Tell Forge's health checks, in any process, that a lab's calls are being watched.

They then use their reserved source ports, so that the watch does not take them for a client on this machine.
The sign is a lock on a file, which ends even if Forge is killed.
"""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def watching(state_dir: Path) -> Iterator[None]:
    path = _lock_file(state_dir)
    path.parent.mkdir(mode=0o700, exist_ok=True)
    with path.open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)
        yield


def is_watched(state_dir: Path) -> bool:
    try:
        with _lock_file(state_dir).open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _lock_file(state_dir: Path) -> Path:
    return state_dir / "runtime" / ".watch.lock"
