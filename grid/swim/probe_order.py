"""Round-robin probe target selection, reshuffled after each pass (SWIM 2002, 4.3).

New members are inserted at a random position. No member waits more than two passes.
"""

from grid.swim.members import Member, MembershipList
from grid.swim.sampling import RandomSource, shuffled


class ProbeOrder:
    """A shuffled cycle of the member names to probe."""

    __slots__ = ("_next", "_order", "_rng")

    def __init__(self, rng: RandomSource) -> None:
        self._rng = rng
        self._order: list[str] = []
        self._next = 0

    def add(self, site: str) -> None:
        index = self._rng.randrange(len(self._order) + 1)
        self._order.insert(index, site)
        if index < self._next:
            self._next += 1

    def next_target(self, table: MembershipList) -> Member | None:
        """Return the next live member to probe, or None if there is none."""
        while self._next < len(self._order):
            member = table.get(self._order[self._next])
            self._next += 1
            if member is not None and not member.state.is_gone:
                return member
        self._order = shuffled(self._rng, [member.site for member in table.living])
        self._next = 1
        return table.get(self._order[0]) if self._order else None
