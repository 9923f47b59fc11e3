"""File locks that let only one command at a time change a lab.

There is one lock per state directory, and one per lab name on this host. The locks are flocks, so they end
with their process. Each lock file names its holder for waiting commands.
"""

import json
import os
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

from forge.errors import LockHeld, OperationFailed
from forge.home import default_state_home
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from filelock import FileLock


_POLL_S = 0.05
_ATTEMPTS = 20


class LockHolder(Frozen):
    """The process that holds a lock. `since` is in Unix seconds."""

    pid: int
    command: str
    since: float
    directory: str = ""

    def __str__(self) -> str:
        clock = time.strftime("%H:%M:%S", time.localtime(self.since))
        where = f" in {self.directory}" if self.directory else ""
        return f"process {self.pid} ({self.command}{where}), since {clock}"


@contextmanager
def locked(
    directory: Path,
    environment: str,
    command: str,
    *,
    timeout_s: float,
    on_wait: Callable[[str], None],
    is_cancelled: Callable[[], bool] = lambda: False,
) -> Iterator[None]:
    """Lock a lab's state directory and its name for the block, so that no other command changes the lab.

    The lock on the name also excludes other checkouts of the lab on this host. Calls *on_wait* once per
    competing holder. Raises LockHeld FG0204 on timeout or cancellation, and OperationFailed FG0205 if a lock
    file cannot be opened.
    """
    holder = LockHolder(os.getpid(), command, time.time(), str(directory))
    deadline = time.monotonic() + timeout_s
    reported: list[str] = []

    def wait(path: Path) -> None:
        text = _holder_text(path)
        if text not in reported:
            reported.append(text)
            on_wait(text)
        if time.monotonic() >= deadline or is_cancelled():
            raise LockHeld(
                "FG0204",
                f"environment {environment!r} is locked",
                why=f"held by {text}",
                hint="wait for that command to finish, or raise --lock-timeout",
                changed=False,
            )
        time.sleep(_POLL_S)

    with ExitStack() as stack:
        if not directory.exists():
            stack.callback(remove_if_unused, directory)
        for path in (directory / "lock", host_directory() / "locks" / f"{environment}.lock"):
            stack.enter_context(_hold(path, holder, wait))
        yield


def remove_if_unused(directory: Path) -> None:
    """Remove a state directory that is empty or holds only a killed command's lock file."""
    import filelock

    lock = directory / "lock"
    with suppress(OSError):
        if [path.name for path in directory.iterdir()] == [lock.name]:
            with filelock.FileLock(lock, blocking=False):  # Timeout is an OSError
                lock.unlink()
        directory.rmdir()


def host_directory() -> Path:
    """Return the per-user directory shared by all labs on this host."""
    base = os.environ.get("XDG_STATE_HOME") or default_state_home()
    return Path(base) / "praxis-forge"


@contextmanager
def _hold(path: Path, holder: LockHolder, wait: Callable[[Path], None]) -> Iterator[None]:
    import filelock  # commands that only read take no lock

    def write_holder(descriptor: int) -> None:
        with suppress(OSError):  # `down` must work on a full disk
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, json.dumps(asdict(holder)).encode(), 0)

    lock = filelock.FileLock(path, mode=0o600, blocking=False, on_acquired=write_holder)
    while not _try_acquire(lock, path):
        wait(path)
    try:
        yield
    finally:
        # Unlink before releasing: a waiter that then locks the deleted file notices and retries.
        path.unlink(missing_ok=True)
        lock.release()


def _try_acquire(lock: FileLock, path: Path) -> bool:
    import filelock

    def acquire() -> None:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        lock.acquire()

    try:
        for _ in range(_ATTEMPTS):
            # A command that is just ending may sweep the empty directory away.
            with suppress(FileExistsError, FileNotFoundError):
                acquire()
                return True
        acquire()
    except filelock.Timeout:
        return False
    except OSError as error:
        raise OperationFailed(
            "FG0205",
            f"cannot open the lock file {path}",
            why=error.strerror or str(error),
            hint="make its directory writable, or set XDG_STATE_HOME or --state-dir to one that is",
            changed=False,
        ) from error
    return True


def current_holder(directory: Path) -> LockHolder | None:
    """Return the live process that holds a state directory's lock, without touching the lock."""
    import psutil

    holder = _read_holder(directory / "lock")
    with suppress(psutil.Error, ValueError):  # a killed command leaves its file behind
        if holder is not None and psutil.Process(holder.pid).status() != psutil.STATUS_ZOMBIE:
            return holder
    return None


def _holder_text(path: Path) -> str:
    return str(_read_holder(path) or "another process")


def _read_holder(path: Path) -> LockHolder | None:
    """Return the process that a lock file names as its holder.

    Return None if the file is missing or unreadable, as when the holder has not written its details yet.
    """
    try:
        fields = json.loads(path.read_text(encoding="utf-8"))
        return LockHolder(
            int(fields["pid"]), str(fields["command"]), float(fields["since"]), str(fields["directory"])
        )
    except OSError, ValueError, KeyError, TypeError:
        return None
