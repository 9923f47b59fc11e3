"""Linux-only system calls, wrapped so that importing them is safe on every platform.

Some Python builds (conda-forge's) lack `os.pidfd_open` although the kernel has it, so the pidfd calls fall
back to syscall(2).
"""

import ctypes
import errno
import os
import signal
import sys
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from forge.errors import ToolMissing

# The same numbers on every architecture except Alpha and MIPS.
_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_PIDFD_OPEN = 434
_SYS_PIDFD_GETFD = 438
_PR_SET_PDEATHSIG = 1
_PR_SET_CHILD_SUBREAPER = 36

_libc = ctypes.CDLL(None, use_errno=True)


def require() -> None:
    """Raise ToolMissing FG0502 unless this is Linux."""
    if not _is_linux():
        raise ToolMissing(
            "FG0502",
            "the embedded runtime does not work on this machine",
            why=f"it needs Linux, and this system is {sys.platform}",
            hint="pass --runtime docker or --runtime podman, or use Linux or WSL2",
            changed=False,
        )


def pidfd_open(pid: int) -> int:
    """Open a descriptor that becomes readable when the process exits. Raises OSError, ENOSYS off Linux."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _syscall(_SYS_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Signal a process without the risk of PID reuse. Raises OSError."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(pidfd, number)
    else:
        _syscall(_SYS_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0)


def pidfd_getfd(pidfd: int, number: int) -> int:
    """Duplicate a descriptor of a process that this one may trace. Raises OSError."""
    return _syscall(_SYS_PIDFD_GETFD, pidfd, number, 0)


@contextmanager
def quiet_fork() -> Iterator[None]:
    """Silence Python's warning about a preexec_fn in a threaded process.

    The warning is about deadlocks, and Forge's preexec functions take no lock.
    """
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        yield


def parent_death_hook() -> Callable[[], None] | None:
    """Return a preexec_fn that has the child killed when the forking thread exits, or None without prctl.

    It costs 2 ms per start, against 10 ms for a wrapper program. It is safe with threads because it calls
    one C function that was resolved beforehand and takes no lock.
    """
    prctl = getattr(_libc, "prctl", None)
    if prctl is None:
        return None
    parent = os.getpid()

    def in_child() -> None:
        prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != parent:  # the parent died before prctl took effect
            os._exit(1)

    return in_child


def adopt_orphans() -> None:
    """Become the parent of each descendant whose own parent exits. This lasts across exec."""
    _libc.prctl(_PR_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (1, 0, 0, 0)))


def _is_linux() -> bool:
    return sys.platform == "linux"


def _syscall(*arguments: int) -> int:
    if not _is_linux():
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    result: int = _libc.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
