"""Random sampling from an injected generator, so that seeded runs are reproducible."""

from collections.abc import Sequence
from typing import Protocol


class RandomSource(Protocol):
    """The subset of `random.Random` that SWIM uses."""

    def random(self) -> float:
        """Return a float in [0, 1)."""
        ...

    def randrange(self, stop: int, /) -> int:
        """Return an integer in [0, stop)."""
        ...


def sample[T](rng: RandomSource, items: Sequence[T], count: int) -> list[T]:
    """Return up to *count* distinct items in random order."""
    if count * 3 >= len(items):
        return shuffled(rng, items)[:count]
    indexes: dict[int, None] = {}
    while len(indexes) < count:
        indexes[rng.randrange(len(items))] = None
    return [items[index] for index in indexes]


def shuffled[T](rng: RandomSource, items: Sequence[T]) -> list[T]:
    """Return a shuffled copy (Fisher-Yates)."""
    deck = list(items)
    for last in range(len(deck) - 1, 0, -1):
        other = rng.randrange(last + 1)
        deck[last], deck[other] = deck[other], deck[last]
    return deck


def jitter(rng: RandomSource, around_s: float) -> float:
    """Vary a delay by up to 25% either way, so that nodes do not synchronise."""
    return around_s * (0.75 + 0.5 * rng.random())
