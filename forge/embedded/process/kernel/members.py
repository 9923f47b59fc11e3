"""Find and signal all processes of a service or container, as a cgroup would allow.

A process group is not enough. Each PostgreSQL backend starts a session of its own and writes its title over
its environment, and a daemon also leaves its parent. So the processes of one run, which is one start of the
service, are tied together in two ways, without root:

- The first process, the leader, adopts the orphans among its descendants, as PID 1 of a container does.
- Each process inherits a tag, which finds it after the leader has exited. The tag is the value of
  RLIMIT_LOCKS, which Linux has ignored since 2.4.25, and is made of the leader's PID and start time.
"""

import contextlib
import os
import resource
import signal
import time
from collections.abc import Iterable

from forge.embedded.process.kernel import linux, procfs

_RLIMIT_LOCKS = 10
_PID_BITS = 22
_TAG_BASE = 1 << 62
"""The base of the RLIMIT_LOCKS values with which Forge tags the processes of a service.

Linux ignores this limit and children inherit it, so it can serve as a tag. The base is far above any real
limit.
"""
_FREEZE_S = 5.0


def lead() -> None:
    """Make this process the first process of a service, so that Forge can find its descendants later.

    It becomes a subreaper, which adopts orphans, and gets a unique RLIMIT_LOCKS value that its descendants
    inherit as a tag. This takes no lock, so it may be called between fork and exec.
    """
    linux.adopt_orphans()
    add(os.getpid(), os.getpid())


def add(pid: int, leader: int) -> None:
    """Tag a process, and its future children, so that they are found and stopped with *leader*."""
    ticks = procfs.start_ticks(leader)
    if ticks is not None:
        with contextlib.suppress(OSError, ValueError):  # it has exited, or has a hard limit
            resource.prlimit(pid, _RLIMIT_LOCKS, (_tag(leader, ticks), resource.RLIM_INFINITY))


def find(leader: int, ticks: int) -> list[int]:
    """Return the PIDs of the living processes of the service whose first process is *leader*.

    These are the leader, the processes that have its tag (a unique RLIMIT_LOCKS value), and their
    descendants. *ticks* is the leader's start time. Parents come first.
    """
    roots = [leader] if procfs.start_ticks(leader) == ticks else []
    tag = _tag(leader, ticks)
    roots += [pid for pid in procfs.all_pids() if _has_tag(pid, tag)]
    return [pid for pid in procfs.with_descendants(roots) if not procfs.is_zombie(pid)]


def _has_tag(pid: int, tag: int) -> bool:
    try:
        return resource.prlimit(pid, _RLIMIT_LOCKS)[0] == tag
    except ProcessLookupError:
        return False
    except PermissionError:  # another user's limits are only in /proc, which takes 20 times as long
        return b" %d " % tag in procfs.read(f"/proc/{pid}/limits")


def freeze(leader: int, ticks: int) -> None:
    """Send SIGSTOP to *leader* and all processes that it started, and wait up to 5 s until they stop.

    *ticks* is the leader's start time. The wait is needed because a signal takes effect only when its target
    is scheduled.
    """
    deadline = time.monotonic() + _FREEZE_S
    before: list[int] = []
    while time.monotonic() < deadline:
        were_stopped = all(map(procfs.is_stopped, before))
        found = find(leader, ticks)
        # A process that was still running during the search may have forked a child that the search missed.
        if were_stopped and found == before:
            return
        send(found, signal.SIGSTOP)
        before = found
        time.sleep(0.002)


def thaw(leader: int, ticks: int) -> None:
    """Send SIGCONT to *leader* and all processes that it started. *ticks* is the leader's start time.

    Children come first, so that no parent sees them stopped.
    """
    send(reversed(find(leader, ticks)), signal.SIGCONT)


def kill(leader: int, ticks: int) -> bool:
    """Kill *leader* and all processes that it started, and return whether there were any.

    *ticks* is the leader's start time. They are all stopped first, so that none reacts to the end of another.
    This does not wait for them to exit.
    """
    stopped: dict[int, None] = {}
    while True:
        new = [pid for pid in find(leader, ticks) if pid not in stopped]
        stopped.update(dict.fromkeys(new))
        if not send(new, signal.SIGSTOP):
            return send(reversed(stopped), signal.SIGKILL)


def _tag(leader: int, ticks: int) -> int:
    return _TAG_BASE + (ticks << _PID_BITS) + leader


def send(pids: Iterable[int], number: int) -> bool:
    """Send a signal to processes, and return whether it reached any of them."""
    has_reached = False
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)
            has_reached = True
    return has_reached
