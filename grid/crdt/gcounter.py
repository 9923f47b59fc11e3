"""Grow-only counter (G-Counter) with one slot per origin. Its value is the sum of the slots.

Merging takes the maximum of each slot, so a partition can only cause an undercount. Slots and sums saturate
at LIMIT, so a faulty peer cannot cause an overflow.
Source: Shapiro et al. 2011, "A comprehensive study of CRDTs", 3.1.1.
"""

from collections.abc import Mapping
from dataclasses import field

from praxis_frozen import Frozen

LIMIT = 2**63 - 1
"""The cap on a counter's value: the largest signed 64-bit integer, which other languages can read."""

MAX_ORIGINS = 256
"""The most sites that one counter keeps a count for, as in praxis-proxy's Grid.

A typical mesh has tens of sites.
"""


class GCounter(Frozen):
    """A grow-only counter. `slots` maps each origin to its count, from 1 to LIMIT."""

    slots: Mapping[str, int] = field(default_factory=dict)

    @property
    def value(self) -> int:
        return min(LIMIT, sum(self.slots.values()))

    def add(self, origin: str, amount: int) -> GCounter:
        """Return a copy with *amount* added to the count of *origin*.

        At most MAX_ORIGINS origins are kept. Raises ValueError if *amount* is negative.
        """
        if amount < 0:
            raise ValueError("cannot add a negative amount to a grow-only counter")
        return self.merge(GCounter({origin: min(LIMIT, self.slots.get(origin, 0) + amount)}))

    def only(self, origin: str) -> GCounter:
        """Return a counter with only the count of *origin*, which is all that this origin may publish."""
        return GCounter({o: count for o, count in self.slots.items() if o == origin})

    def merge(self, other: GCounter) -> GCounter:
        """Return the merged counter, with the higher count for each origin.

        Only the first MAX_ORIGINS origins by name are kept.
        """
        slots = dict(self.slots)
        for origin, count in other.slots.items():
            if count > slots.get(origin, 0):
                slots[origin] = min(LIMIT, count)
        return GCounter({origin: slots[origin] for origin in sorted(slots)[:MAX_ORIGINS]})
