"""A bounded queue of requests whose candidates are all full, served fairly between tenants.

Each tenant has a line for each model, and the lines take turns. A line whose oldest request has used half of
its time admits nobody, so under lasting overload most refusals come at once instead of at the deadline.
"""

from __future__ import annotations

from bisect import insort
from collections import Counter
from collections.abc import Hashable
from operator import attrgetter
from typing import NamedTuple, Protocol


class Line(NamedTuple):
    """bound: the stable ID that its sessions wait for, or "" for any candidate."""

    tenant: str
    model: str
    bound: str = ""


class Waiter(Protocol):
    """A queued request. Waiters with an equal `lane` have the same candidates."""

    arrived_at: float
    deadline: float
    lane: Hashable

    def is_gone(self) -> bool: ...

    def claim(self, now: float) -> bool:
        """Take a candidate's slot, or learn that none can serve. Return False to go on waiting."""

    def leave(self, now: float, *, claimed: bool) -> None:
        """Continue the request, which is refused unless it has *claimed*."""


class FairQueue:
    """The lines in the order of their turns, each with its oldest waiter first."""

    def __init__(self) -> None:
        self.length = 0
        self.models: Counter[str] = Counter()
        self._lines: dict[Line, list[Waiter]] = {}

    def admit(self, line: Line, waiter: Waiter, limit: int, now: float) -> bool:
        """Add a new request, unless its line is far behind. At the *limit*, the longest line gives way."""
        own = self._lines.get(line, [])
        if own and _has_used_half_its_time(own[0], now):
            return False
        if self.length < limit:
            self.put(line, waiter)
            return True
        longest = self._longest_line(line)
        waiters = self._lines.get(longest, [])
        if len(waiters) <= len(own) + 1:  # taking a place from it would only swap the two lines' lengths
            return False
        evicted = waiters[-1]
        self._remove(longest, evicted)
        self.put(line, waiter)
        evicted.leave(now, claimed=False)
        return True

    def _longest_line(self, default: Line) -> Line:
        return max(self._lines, key=lambda line: len(self._lines[line]), default=default)

    def put(self, line: Line, waiter: Waiter) -> None:
        """Add a request by its age. One that was admitted before needs no second admission."""
        insort(self._lines.setdefault(line, []), waiter, key=attrgetter("arrived_at"))
        self.models[line.model] += 1
        self.length += 1

    def serve(self, now: float) -> None:
        """Release the requests that are gone or late, then those for which there is room, line by line."""
        leaving = [
            (line, waiter, False)
            for line, waiters in self._lines.items()
            for waiter in waiters
            if now >= waiter.deadline or waiter.is_gone()
        ]
        for line, waiter, _ in leaving:
            self._remove(line, waiter)
        blocked: set[Hashable] = set()
        turns = list(self._lines)
        for line in turns:  # a line that was served is appended for another turn
            served = self._claim(self._lines[line], blocked, now)
            if served is not None:
                leaving.append((line, served, True))
                self._remove(line, served)
                if line in self._lines:
                    self._lines[line] = self._lines.pop(line)
                    turns.append(line)
        for _, waiter, claimed in leaving:  # last, because a request that continues can come back
            waiter.leave(now, claimed=claimed)

    @staticmethod
    def _claim(waiters: list[Waiter], blocked: set[Hashable], now: float) -> Waiter | None:
        for waiter in waiters:
            if waiter.lane not in blocked:
                if waiter.claim(now):
                    return waiter
                blocked.add(waiter.lane)
        return None

    def _remove(self, line: Line, waiter: Waiter) -> None:
        self._lines[line].remove(waiter)
        if not self._lines[line]:
            del self._lines[line]
        self.models[line.model] -= 1
        if not self.models[line.model]:
            del self.models[line.model]
        self.length -= 1


def _has_used_half_its_time(waiter: Waiter, now: float) -> bool:
    waited_s = now - waiter.arrived_at
    left_s = waiter.deadline - now
    return waited_s > left_s
