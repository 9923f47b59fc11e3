"""Round-robin probe target selection, reshuffled after each pass (SWIM 2002, 4.3).

New members are inserted at a random position. No member waits more than two passes.
"""

from __future__ import annotations

from grid.swim.draw import Chance, shuffled
from grid.swim.members import Member, Table


class Ring:
    """A shuffled cycle of the member names to probe."""

    __slots__ = ("_chance", "_next", "_order")

    def __init__(self, chance: Chance) -> None:
        self._chance = chance
        self._order: list[str] = []
        self._next = 0

    def add(self, site: str) -> None:
        place = self._chance.randrange(len(self._order) + 1)
        self._order.insert(place, site)
        if place < self._next:
            self._next += 1

    def turn(self, table: Table) -> Member | None:
        """Return the next live member to probe, or None if there is none."""
        while self._next < len(self._order):
            member = table.get(self._order[self._next])
            self._next += 1
            if member is not None and not member.state.is_gone:
                return member
        self._order = shuffled(self._chance, [member.site for member in table.living])
        self._next = 1
        return table.get(self._order[0]) if self._order else None
