"""Observed-remove set (OR-Set): an add wins over a concurrent remove.

Each add creates a *dot* (origin, count). The set stores each item's dots and a causal *context* of all dots
seen. A dot that is in a replica's context but not on its items was removed there, so no tombstones are
needed, and the context compacts to one number per origin.
Source: Bieniusa et al. 2012, "An optimized conflict-free replicated set".

A restarted writer must not reuse a dot, so `add` takes the highest persisted count as a floor.
"""

from collections.abc import Collection, Hashable, Mapping
from dataclasses import field

from praxis_frozen import Frozen

type Dot = tuple[str, int]
"""The id of one add operation on an OR-Set: the site that added, and its count of adds, from 1."""


class Context(Frozen):
    """An OR-Set's record of which add operations a replica has seen, each identified as (origin, count).

    `upto` has each origin's highest count without a gap, and `beyond` has the adds that came after a gap.
    """

    upto: Mapping[str, int] = field(default_factory=dict)
    beyond: frozenset[Dot] = frozenset()

    def __contains__(self, dot: Dot) -> bool:
        return dot[1] <= self.upto.get(dot[0], 0) or dot in self.beyond

    def highest(self, origin: str) -> int:
        """Return the highest sequence number among the add operations seen from the site *origin*, or 0."""
        return max([self.upto.get(origin, 0), *(count for o, count in self.beyond if o == origin)])

    def with_dots(self, dots: Collection[Dot]) -> Context:
        return self.merge(Context({}, frozenset(dots)))

    def merge(self, other: Context) -> Context:
        """Return the record of all add operations that either replica has seen.

        Each origin's consecutive counts are folded into its one number in `upto`.
        """
        upto = {o: max(self.upto.get(o, 0), other.upto.get(o, 0)) for o in {*self.upto, *other.upto}}
        beyond = set()
        for origin, count in sorted(self.beyond | other.beyond):
            if count == upto.get(origin, 0) + 1:
                upto[origin] = count
            elif count > upto.get(origin, 0):
                beyond.add((origin, count))
        return Context(upto, frozenset(beyond))

    def without(self, origins: Collection[str]) -> Context:
        return Context(
            {o: count for o, count in self.upto.items() if o not in origins},
            frozenset(dot for dot in self.beyond if dot[0] not in origins),
        )


class OrSet[T: Hashable](Frozen):
    """An observed-remove set, in which an add wins over a concurrent remove.

    `dots` maps each item to the ids, as (origin, count), of the adds that put it there.
    """

    dots: Mapping[T, frozenset[Dot]] = field(default_factory=dict)
    context: Context = field(default_factory=Context)

    @property
    def items(self) -> frozenset[T]:
        return frozenset(self.dots)

    def add(self, item: T, origin: str, *, floor: int = 0) -> OrSet[T]:
        """Return a copy with *item* added by *origin*, under a new (origin, count) id.

        *floor* is the highest count that *origin* is known to have used.
        """
        dot = (origin, max(floor, self.context.highest(origin)) + 1)
        return OrSet({**self.dots, item: frozenset({dot})}, self.context.with_dots({dot}))

    def remove(self, item: T) -> OrSet[T]:
        """Return a copy of the set without *item*. A concurrent add at another replica survives a merge."""
        return OrSet({i: dots for i, dots in self.dots.items() if i != item}, self.context)

    def merge(self, other: OrSet[T]) -> OrSet[T]:
        merged: dict[T, frozenset[Dot]] = {}
        for item in {*self.dots, *other.dots}:
            mine, theirs = self.dots.get(item, frozenset()), other.dots.get(item, frozenset())
            kept = (mine & theirs) | _unseen(mine, other.context) | _unseen(theirs, self.context)
            if kept:
                merged[item] = kept
        return OrSet(merged, self.context.merge(other.context))

    def forget(self, origins: Collection[str]) -> OrSet[T]:
        """Return a copy of the set without anything added by *origins*, which have permanently left.

        The record of which of their adds were seen is dropped too. Merging with a replica that has not
        dropped them restores them.
        """
        kept = {i: frozenset(d for d in dots if d[0] not in origins) for i, dots in self.dots.items()}
        return OrSet({i: dots for i, dots in kept.items() if dots}, self.context.without(origins))


def _unseen(dots: frozenset[Dot], context: Context) -> frozenset[Dot]:
    return frozenset(dot for dot in dots if dot not in context)
