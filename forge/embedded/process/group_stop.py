"""Stop all the processes of a run together, as honcho does.

The first process of `redis-server >>log` or `npm start` is a wrapper that the signal ends at once, while the
server still saves its data. So the run lasts until its last process has ended.

The run's process group gets the signal first. A process may have left that group to be spared, as the one
that runs an RQ worker's job does. It gets the signal when no parent is left to end it, or shortly before
SIGKILL. What a signal handler starts, such as a last backup, gets only the time.

Meanwhile the supervisor adopts the orphans. Under Yama, as on Ubuntu, it may only serve the socket calls of
its descendants, and a worker may need a new connection to hand its job back.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import ClassVar

from forge.embedded.process import linux, members, procfs

_POLL_S = 0.05
_LAST_CALL_S = 2.0


class GroupStop:
    """One such stop, which begins with sending the signal *number*. The caller must `close` it."""

    _under_way: ClassVar[set[GroupStop]] = set()

    def __init__(self, leader: int, ticks: int, number: int, grace_s: float) -> None:
        self._leader = leader
        self._ticks = ticks
        living = members.find(leader, ticks)
        self._seen = set(living)
        self._own_children = set(procfs.children(os.getpid()))  # whoever started them reaps them
        self._under_way.add(self)
        linux.adopt_orphans()
        self._number = number
        self._loop = asyncio.get_running_loop()
        self._last_call_at = self._loop.time() + max(grace_s - _LAST_CALL_S, grace_s / 2)
        self._spared: dict[int, list[int]] = {}  # by process group, parents first
        for pid in living:
            with contextlib.suppress(ProcessLookupError):
                self._spared.setdefault(os.getpgid(pid), []).append(pid)
        self._spared.pop(leader, None)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(leader, number)
        self._timer = self._loop.call_later(_POLL_S, self._signal_spared)

    def _signal_spared(self) -> None:
        if not self._spared:
            return
        living = members.find(self._leader, self._ticks)
        with_parent: set[int] = set()
        for pid in living:
            with_parent.update(procfs.children(pid))
        is_last_call = self._loop.time() >= self._last_call_at
        for group, pids in tuple(self._spared.items()):
            left = [pid for pid in pids if pid in living]
            if is_last_call or not with_parent.issuperset(left):
                del self._spared[group]
                members.send(left, self._number)
        self._timer = self._loop.call_later(_POLL_S, self._signal_spared)

    def has_survivors(self) -> bool:
        living = members.find(self._leader, self._ticks)
        self._seen.update(living)
        return bool(living)

    def close(self) -> None:
        """Reap the adopted processes."""
        self._timer.cancel()
        self._under_way.discard(self)
        linux.adopt_orphans(is_on=bool(self._under_way))
        for pid in self._seen - self._own_children:
            with contextlib.suppress(ChildProcessError):  # its own parent has reaped it
                os.waitpid(pid, os.WNOHANG)
