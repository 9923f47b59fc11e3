"""Check that each key of a history behaves as one register. No I/O.

The search is Lowe's just-in-time linearization ("Testing for linearizability", 2017): an operation is placed
only when it must be, at its end, after any of the others that are open then. Three shortcuts are safe:

- An open read of the current value is placed at once.
- A value that can never return is not overwritten while a later operation still needs it.
- A write that nothing later needs is placed, with its reads, just before the next one that hides it.

So a history of reads and writes whose values all differ needs almost no backtracking.
"""

import math
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import Final

from forge.api.history.operations import CompareAndSet, Finding, Read, Write, comparable, unsent_reason
from forge.api.observations import Request
from praxis_frozen import Frozen

BUDGET: Final = 10_000_000
"""The default limit on search steps, which takes some seconds to use up.

A step examines one open operation.
"""

_SHRINKING: Final = 5
"""The budget for shrinking a counter-example, as a multiple of the search's budget of steps."""
_NOTHING: Final = -1


class _OutOfBudget(Exception):
    """Raised when the search for a linearization has used up its budget of steps."""


@dataclass(slots=True)
class _Budget:
    steps: int

    def spend(self, steps: int) -> None:
        self.steps -= steps
        if self.steps < 0:
            raise _OutOfBudget


class _Operation(Frozen):
    """One call on a register, as the search for a linearization sees it.

    Each distinct value of the register has a number, and the initial value's is 0.

    Attributes:
        needs: The number of the value that the register must hold for this call, or _NOTHING for a write.
        sets: The number of the value that the call stores, or _NOTHING for a read.
        end: When the call ended, or infinity if its outcome is unknown.
    """

    start: float
    end: float
    needs: int
    sets: int
    request: Request
    bit: int = 0


def check_linearizable(
    requests: Sequence[Request], *, initial: object = None, budget: int = BUDGET
) -> Finding:
    """Check that Read, Write and CompareAndSet requests are linearizable, with each key as a register.

    Each key starts as *initial*. A failed request had no effect. One with an unknown outcome may take effect
    at any later time, or never. Unless a violation is found, the verdict is `undecided` after *budget* steps,
    if a read returned a value that nobody had sent, or if too few kinds of call succeeded to show anything,
    such as only reads or only writes.
    """
    by_key: dict[Hashable, list[Request]] = defaultdict(list)
    for request in requests:
        if isinstance(request.input, Read | Write | CompareAndSet):
            by_key[request.input.key].append(request)
        elif request.was_sent:
            return Finding("undecided", "every input must be a Read, a Write or a CompareAndSet")
    unsent: list[Request] = []
    for key, calls in by_key.items():
        by_key[key], reads = _split_off_unsent(calls, initial)
        unsent += reads
    undecided = ""
    if unsent:
        written = [r.input.value for r in requests if isinstance(r.input, Write | CompareAndSet)]
        undecided = unsent_reason([read.value for read in unsent], written)
    left = _Budget(budget)
    for key, own in sorted(by_key.items(), key=lambda item: len(item[1])):
        operations = _operations(own, initial)
        try:
            if _Search(operations, left).succeeds():
                continue
        except _OutOfBudget:
            undecided = f"key {key!r} is undecided after {budget:,} steps; raise `budget`, or use more keys"
            break
        smallest = _shrink(operations, _Budget(_SHRINKING * budget))
        culprits = [read for calls in by_key.values() for read in _stale_reads(_operations(calls, initial))]
        observers = [one.request for one in smallest if one.needs != _NOTHING and one.end < math.inf]
        reason = f"key {key!r} is not linearizable: no order explains these operations"
        if len(smallest) == 1:
            reason += " (if an earlier run left that value, give each run its own keys, or pass `initial`)"
        return Finding(
            "violated", reason, tuple(one.request for one in smallest), tuple(culprits or observers[-1:])
        )
    if undecided:
        return Finding("undecided", undecided)
    succeeded = {type(request.input) for request in requests if request.ok}
    if succeeded <= {Read} or succeeded <= {Write}:
        return Finding(
            "undecided", "it takes a read and a write that succeeded, so there is nothing to judge"
        )
    return Finding("holds")


def _split_off_unsent(requests: Sequence[Request], initial: object) -> tuple[list[Request], list[Request]]:
    """Split one key's calls into (calls to check, reads that returned a value which no call wrote).

    Such a value comes from an earlier run or another writer, or the client changed its type. Reads of
    *initial* or None count as calls to check.
    """
    sent = {comparable(initial), None}
    sent.update(comparable(r.input.value) for r in requests if not isinstance(r.input, Read))
    judged = []
    unsent = []
    for request in requests:
        if request.ok and isinstance(request.input, Read) and comparable(request.value) not in sent:
            unsent.append(request)
        else:
            judged.append(request)
    return judged, unsent


def _operations(requests: Sequence[Request], initial: object) -> list[_Operation]:
    numbers = {comparable(initial): 0}

    def number(value: object) -> int:
        return numbers.setdefault(comparable(value), len(numbers))

    operations = []
    for request in sorted(requests, key=lambda request: request.at):
        given = request.input
        if request.outcome == "failed" or (isinstance(given, Read) and not request.ok):
            continue
        if isinstance(given, Read):
            needs, sets = number(request.value), _NOTHING
        elif isinstance(given, Write):
            needs, sets = _NOTHING, number(given.value)
        else:
            needs, sets = number(given.expected), number(given.value)
        end = request.ended_at if request.ok else math.inf
        operations.append(_Operation(request.at, end, needs, sets, request))
    return operations


def _stale_reads(operations: Sequence[_Operation]) -> list[Request]:
    """Return the reads of a value that had surely been overwritten before they began."""
    writes = [one for one in operations if one.sets != _NOTHING]
    starts = [one.start for one in writes]
    first_end_from = list(accumulate(reversed([*(one.end for one in writes), math.inf]), min))[::-1]
    written_by = {0: -math.inf}
    for one in writes:
        written_by[one.sets] = max(one.end, written_by.get(one.sets, -math.inf))
    stale = []
    for one in operations:
        if one.sets == _NOTHING and one.needs in written_by:
            overwritten_by = first_end_from[bisect_right(starts, written_by[one.needs])]
            if overwritten_by < one.start:
                stale.append(one.request)
    return stale


type _Node = tuple[int, int, int]
"""One state of the linearizability search, as (position, placed operations, register value).

The position is an index into the operations, sorted by their ends. The second number is a bit set of the open
operations that are already placed in the order.
"""


class _Search:
    def __init__(self, operations: Sequence[_Operation], budget: _Budget) -> None:
        budget.spend(len(operations))
        self._budget = budget
        writers = Counter([0, *(one.sets for one in operations)])
        self._unique = {value for value, count in writers.items() if count == 1}
        self._compared = {one.needs for one in operations if one.sets != _NOTHING}
        self._needed_until: dict[int, float] = defaultdict(lambda: -math.inf)
        needed_by: dict[int, float] = defaultdict(lambda: math.inf)
        for one in operations:
            needed_by[one.needs] = min(needed_by[one.needs], one.end)
            if one.end < math.inf:
                self._needed_until[one.needs] = max(self._needed_until[one.needs], one.start)
        relevant = []
        for one in operations:
            if one.end < math.inf:
                relevant.append(one)
            # A write with an unknown outcome matters only if some operation saw its value. Otherwise it may
            # as well have had no effect.
            elif one.sets in needed_by:
                end = max(one.start, needed_by[one.sets]) if one.sets in self._unique else math.inf
                relevant.append(replace(one, end=end))
        self._optional = 0
        self._ends = self._list_ends(relevant)

    def _list_ends(self, operations: Sequence[_Operation]) -> list[tuple[_Operation, tuple[_Operation, ...]]]:
        """Return the operations sorted by end time, each with the operations still open when it ends.

        Each open operation is assigned a bit, which is reused after the operation has ended.
        """
        events = [(one.start, False, index) for index, one in enumerate(operations)]
        events += [(one.end, True, index) for index, one in enumerate(operations) if one.end < math.inf]
        open_now: dict[int, _Operation] = {}
        free: list[int] = []
        unused = 1
        ends = []
        for _, is_end, index in sorted(events):
            if is_end:
                self._budget.spend(len(open_now))
                ends.append((open_now[index], tuple(open_now.values())))
                free.append(open_now.pop(index).bit)
                continue
            one = operations[index]
            if not free or one.end == math.inf:
                free.append(unused)
                unused <<= 1
            open_now[index] = replace(one, bit=free.pop())
            if one.end == math.inf:
                self._optional |= open_now[index].bit
        return ends

    def succeeds(self) -> bool:
        """Whether a linearization exists, by a depth-first search.

        To save work, a search state is skipped if the same state was already reached while using only a
        subset of the writes whose outcome is unknown. Raises _OutOfBudget if the search takes too many steps.
        """
        seen: dict[_Node, list[int]] = defaultdict(list)
        stack: list[_Node] = [(0, 0, 0)]
        while stack:
            position, placed, value = stack.pop()
            if position == len(self._ends):
                return True
            ending, open_now = self._ends[position]
            placed = _with_reads(open_now, placed, value)
            earlier = seen[position, placed & ~self._optional, value]
            self._budget.spend(len(open_now) + len(earlier))
            if any(not used & ~placed for used in earlier):
                continue
            earlier.append(placed & self._optional)
            if placed & ending.bit:
                stack.append((position + 1, placed & ~ending.bit, value))
            else:
                stack.extend(self._choices(position, placed, value))
        return False

    def _choices(self, position: int, placed: int, value: int) -> Iterator[_Node]:
        """Yield the search states that placing one more write leads to, the most promising last."""
        ending, open_now = self._ends[position]
        if value in self._unique and self._needed_until[value] > ending.end:
            return
        writes = [one for one in open_now if one.sets != _NOTHING and not placed & one.bit]
        hidden = {one.sets for one in writes if self._can_hide(one, ending.end)}
        bits = sum(one.bit for one in open_now if one.sets in hidden or one.needs in hidden)
        writes.sort(key=lambda one: (one is ending, one.sets == ending.needs, one.end < math.inf))
        for one in writes:
            if one.needs == _NOTHING:
                yield position, placed | bits | one.bit, one.sets
            elif one.needs == value:
                yield position, placed | one.bit, one.sets

    def _can_hide(self, write: _Operation, now: float) -> bool:
        is_plain = write.needs == _NOTHING and write.sets not in self._compared
        return is_plain and write.sets in self._unique and self._needed_until[write.sets] <= now


def _with_reads(open_now: Sequence[_Operation], placed: int, value: int) -> int:
    for one in open_now:
        if one.needs == value and one.sets == _NOTHING:
            placed |= one.bit
    return placed


def _shrink(operations: list[_Operation], budget: _Budget) -> list[_Operation]:
    """Shrink a counter-example by removing ever smaller runs of operations.

    A removal is kept if the remaining operations are still not linearizable.
    """
    size = max(1, len(operations) // 2)
    try:
        while True:
            before = len(operations)
            start = 0
            while start < len(operations):
                rest = _without(operations, range(start, start + size))
                if _Search(rest, budget).succeeds():
                    start += size
                else:
                    operations = rest
            if size == 1 and len(operations) == before:
                return operations
            size = max(1, min(size, len(operations)) // 2)
    except _OutOfBudget:
        return operations


def _without(operations: Sequence[_Operation], removed: range) -> list[_Operation]:
    """Return the operations without those at the *removed* indexes.

    Operations that may have read a value which a removed one wrote are removed too, so that a linearizable
    history stays linearizable.
    """
    gone = [one for index, one in enumerate(operations) if index in removed]
    rest = [one for index, one in enumerate(operations) if index not in removed]
    while gone:
        written_at: dict[int, float] = {}
        for one in gone:
            if one.sets != _NOTHING:
                written_at[one.sets] = min(one.start, written_at.get(one.sets, math.inf))
        gone = []
        kept: list[_Operation] = []
        for one in rest:
            may_have_seen = one.needs in written_at and written_at[one.needs] <= one.end
            (gone if may_have_seen else kept).append(one)
        rest = kept
    return rest
