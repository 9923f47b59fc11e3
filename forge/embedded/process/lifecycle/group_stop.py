"""Stop a service gracefully by signalling each of its processes, in the order of stop_order.py.

The first process of `redis-server >>log` or `npm start` is a wrapper that the signal ends at once, while the
server still saves its data. So the service counts as running until its last process has ended. A process that
a signal handler starts, such as a last backup, gets the rest of the grace period but no signal.
"""

import asyncio
import os

from forge.embedded.process.kernel import members, procfs
from forge.embedded.process.lifecycle.stop_order import Member, Parent, Turn, turn_of

_POLL_S = 0.05
_LAST_CALL_S = 2.0
_SHELLS = frozenset({"sh", "ash", "bash", "busybox", "dash", "ksh", "zsh"})


class GroupStop:
    """The graceful stop of one service, which sends the signal *number* to each of its processes in turn.

    *leader* and *ticks* are the PID and start time of the service's first process. The caller must call
    `close`.

    Attributes:
        made_last_call: True if a process got the stop signal only shortly before SIGKILL, because a parent or
            wrapper above it was still running.
    """

    def __init__(self, leader: int, ticks: int, number: int, grace_s: float) -> None:
        self._leader = leader
        self._ticks = ticks
        living = members.find(leader, ticks)
        self._number = number
        self._loop = asyncio.get_running_loop()
        self._last_call_at = self._loop.time() + max(grace_s - _LAST_CALL_S, grace_s / 2)
        self.made_last_call = False
        self._signalled: set[int] = set()
        self._waiting: dict[int, int | None] = dict.fromkeys(living)  # each with its parent before the stop
        for pid in living:
            self._waiting.update(dict.fromkeys(procfs.children(pid), pid))
        self._timer: asyncio.TimerHandle | None = None
        self._signal_due()

    def _signal_due(self) -> None:
        living = members.find(self._leader, self._ticks)
        is_last_call = self._loop.time() >= self._last_call_at
        for pid in living:
            if pid not in self._waiting:
                continue
            turn = turn_of(self._describe(pid, living))
            for child in set(procfs.children(pid)) - self._signalled:
                self._waiting.setdefault(child, pid)
            if turn is Turn.LAST_CALL and is_last_call:
                self.made_last_call = True
                self._signal(pid)
            elif turn is Turn.NOW:
                self._signal(pid)
        if self._waiting:
            self._timer = self._loop.call_later(_POLL_S, self._signal_due)

    def _signal(self, pid: int) -> None:
        del self._waiting[pid]
        self._signalled.add(pid)
        members.send([pid], self._number)

    def _describe(self, pid: int, living: list[int]) -> Member:
        parent = self._waiting[pid]
        if parent is None or parent not in living:
            return Member(
                Parent.ENDED_BELOW_WRAPPER if self._has_wrapper(pid, living) else Parent.ENDED,
                has_handler=procfs.catches(pid, self._number),
                is_fed_by_handler=any(procfs.catches(one, self._number) for one in _upstream(pid, living)),
            )
        if parent not in self._signalled:
            return Member(Parent.NOT_SIGNALLED)
        return Member(
            Parent.SIGNALLED_SHELL if procfs.program(parent) in _SHELLS else Parent.SIGNALLED,
            is_fork=procfs.is_fork(pid),
            has_handler=procfs.catches(pid, self._number),
            is_in_background=procfs.standard_input(pid) == os.devnull,  # POSIX gives that to `COMMAND &`
        )

    def _has_wrapper(self, pid: int, living: list[int]) -> bool:
        """Whether a process whose parent has ended still has a living ancestor in the service.

        The search stops at an ended ancestor that Forge itself signalled. A living ancestor may be a wrapper,
        such as `concurrently`, that has already signalled the whole tree.
        """
        ancestor = self._waiting[pid]
        while ancestor is not None and ancestor not in living:
            ancestor = self._waiting.get(ancestor)
        return ancestor is not None

    def has_survivors(self) -> bool:
        return bool(members.find(self._leader, self._ticks))

    def close(self) -> None:
        """Stop sending signals."""
        if self._timer is not None:
            self._timer.cancel()


def _upstream(pid: int, living: list[int]) -> list[int]:
    """Return the processes whose output reaches the standard input of *pid* through a shell pipeline.

    Its own descendants are left out, because they are signalled only after it has ended.
    """
    others = set(living).difference(procfs.with_descendants([pid]))
    pipeline = [pid]
    for reader in pipeline:
        source = procfs.standard_input(reader)
        if source.startswith("pipe:"):
            writers = {one for one in others if procfs.standard_output(one) == source}
            others -= writers
            pipeline += writers
    return pipeline[1:]
