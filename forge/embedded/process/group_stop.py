"""Stop all the processes of a run together, as honcho and systemd do.

The first process of `redis-server >>log` or `npm start` is a wrapper that the signal ends at once, while the
server still saves its data. So the run lasts until its last process has ended.

Meanwhile the supervisor adopts the orphans. Under Yama, as on Ubuntu, it may only serve the socket calls of
its descendants, and a worker may need a new connection to hand its job back.
"""

from __future__ import annotations

import contextlib
import os
from typing import ClassVar

from forge.embedded.process import linux, members, procfs


class GroupStop:
    """One such stop, which begins with sending the signal *number*. The caller must `close` it."""

    _under_way: ClassVar[set[GroupStop]] = set()

    def __init__(self, leader: int, ticks: int, number: int) -> None:
        self._leader = leader
        self._ticks = ticks
        self._seen = set(members.find(leader, ticks))
        self._own_children = set(procfs.children(os.getpid()))  # whoever started them reaps them
        self._under_way.add(self)
        linux.adopt_orphans()
        members.signal_all(leader, ticks, number)

    def has_survivors(self) -> bool:
        living = members.find(self._leader, self._ticks)
        self._seen.update(living)
        return bool(living)

    def close(self) -> None:
        """Reap the adopted processes."""
        self._under_way.discard(self)
        linux.adopt_orphans(is_on=bool(self._under_way))
        for pid in self._seen - self._own_children:
            with contextlib.suppress(ChildProcessError):  # its own parent has reaped it
                os.waitpid(pid, os.WNOHANG)
