"""Adopt and reap the processes that the supervisor's children leave behind.

A server below `sh -c` that is killed with its shell would otherwise be left to PID 1, which in a container
may never reap it. PostgreSQL then finds the PID of its lock file alive, and does not start. Under Yama, as on
Ubuntu, the supervisor may also serve only its descendants' socket calls, which an orphan may still make.

Call these functions from the event loop's thread.
"""

import contextlib
import os
import subprocess
import threading
import weakref

from forge.embedded.process.kernel import linux, procfs

_started: weakref.WeakSet[subprocess.Popen[bytes]] = weakref.WeakSet()
_has_adopted = threading.Event()


def adopt() -> None:
    """Become the parent of each descendant whose own parent exits. The caller must call `reap` regularly."""
    linux.adopt_orphans()
    _has_adopted.set()


def keep_exit_code(child: subprocess.Popen[bytes]) -> None:
    """Leave the reaping of a child to whoever has started it."""
    _started.add(child)


def reap() -> None:
    """Reap the adopted processes that have exited.

    This does nothing in a process that has not called `adopt`, because all its children are someone's own.
    """
    for pid in _adopted() if _has_adopted.is_set() else ():
        with contextlib.suppress(ChildProcessError):
            os.waitpid(pid, os.WNOHANG)


def kill(marker: str) -> set[int]:
    """Send SIGKILL to what an ended process has left behind with its PRAXIS_FORGE_ID, and return the PIDs.

    After `adopt`, those are among the orphans, so the machine's other processes need no look.
    """
    left = procfs.with_descendants(_adopted()) if _has_adopted.is_set() else procfs.find_by_marker(marker)
    return procfs.kill_marked(left, marker)


def _adopted() -> set[int]:
    return set(procfs.children(os.getpid())) - {child.pid for child in _started if child.returncode is None}
