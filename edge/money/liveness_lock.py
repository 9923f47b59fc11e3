"""Tell whether the process behind a reservation still runs, so that a crash does not block a cap for ever.

Each process locks an empty file beside the usage file, and the kernel releases that lock when it dies. A PID
would mean nothing in another container, and a lease would end during a stall.

Call these functions within a transaction. They block, and raise OSError.
"""

import fcntl
import glob
import secrets
from contextlib import suppress
from pathlib import Path
from typing import IO


class LivenessLock:
    """The file lock by which this process shows the other users of a usage file that it is alive.

    Attributes:
        id: The random number that names this process in its reservations and its lock file.
    """

    def __init__(self, usage_file: Path) -> None:
        self.id = secrets.randbits(62)
        self._usage_file = usage_file.resolve()
        self._lock: IO[bytes] | None = None

    def announce(self) -> None:
        """Take the lock file that shows that this process is alive, and remove those of dead processes.

        Nothing happens if the lock is already held and its file still exists.
        """
        path = self._path(self.id)
        if self._lock is not None and path.exists():
            return
        self.close()
        for other in path.parent.glob(f".{glob.escape(self._usage_file.name)}.{'[0-9a-f]' * 16}.lock"):
            if not _is_locked(other):
                other.unlink(missing_ok=True)
        self._lock = path.open("ab")
        fcntl.flock(self._lock, fcntl.LOCK_EX)

    def is_running(self, process: int) -> bool:
        """Return whether the gateway process whose lock ID is *process* still holds its lock file."""
        return _is_locked(self._path(process))

    def close(self) -> None:
        """Release the lock and remove its file, which voids this process's reservations."""
        if self._lock is not None:
            self._lock.close()
            self._lock = None
            with suppress(OSError):
                self._path(self.id).unlink()

    def _path(self, process: int) -> Path:
        return self._usage_file.with_name(f".{self._usage_file.name}.{process:016x}.lock")


def _is_locked(path: Path) -> bool:
    """Return whether some process holds the lock file at *path*."""
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        pass
    return False
