"""A bounded queue of requests whose candidates are all full. Tenants share its places equally.

Each tenant has a line for each model, and the lines take turns. A line whose oldest request has used half of
its time admits nobody, so under lasting overload most refusals come at once instead of at the deadline.
"""

from __future__ import annotations

from bisect import insort
from collections import Counter
from collections.abc import Hashable
from operator import attrgetter
from typing import Final, NamedTuple, Protocol

_LEAD: Final = 2


class Line(NamedTuple):
    """bound: the stable ID that its sessions wait for, or "" for any candidate."""

    tenant: str
    model: str
    bound: str = ""


class Waiter(Protocol):
    """A queued request. Waiters with an equal `candidate_set` have the same candidates."""

    arrived_at: float
    deadline: float
    candidate_set: Hashable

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
        """Add a new request, unless its line is far behind. At the *limit*, another line may give way."""
        own = self._lines.get(line, [])
        if own and _has_used_half_its_time(own[0], now):
            return False
        if self.length < limit:
            self.put(line, waiter)
            return True
        giving_way = self._gives_way_to(line)
        if giving_way is None:
            return False
        evicted = self._lines[giving_way][-1]
        self._remove(giving_way, evicted)
        self.put(line, waiter)
        evicted.leave(now, claimed=False)
        return True

    def _gives_way_to(self, line: Line) -> Line | None:
        """Return the longest line of the tenant with the most requests, or else of *line*'s own tenant.

        Either must lead by two or more. With a lead of one, taking a place would only swap the two counts.
        """
        by_tenant: Counter[str] = Counter()
        for each, waiters in self._lines.items():
            by_tenant[each.tenant] += len(waiters)
        largest = max(by_tenant, key=lambda tenant: by_tenant[tenant], default=line.tenant)
        if by_tenant[largest] - by_tenant[line.tenant] >= _LEAD:
            return self._longest_line(largest)
        longest = self._longest_line(line.tenant)
        if longest is not None and self._length_of(longest) - self._length_of(line) >= _LEAD:
            return longest
        return None

    def _longest_line(self, tenant: str) -> Line | None:
        lines = [line for line in self._lines if line.tenant == tenant]
        return max(lines, key=self._length_of, default=None)

    def _length_of(self, line: Line) -> int:
        return len(self._lines.get(line, []))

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
            if waiter.candidate_set not in blocked:
                if waiter.claim(now):
                    return waiter
                blocked.add(waiter.candidate_set)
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
