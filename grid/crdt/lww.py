"""Last-writer-wins register: the write with the highest (revision, writer) wins.

Each writer increments its revision, and the writer's name breaks ties. Merging is a maximum, so it is
commutative, associative and idempotent.
Source: Shapiro et al. 2011, "A comprehensive study of CRDTs", 3.2.1.
"""

from praxis_frozen import Frozen


class Lww[T](Frozen):
    """A last-writer-wins register. A None value is a tombstone.

    `writer` is a site name. Revisions start at 1, and a writer never reuses one for a different value.
    """

    value: T
    revision: int
    writer: str

    @property
    def stamp(self) -> tuple[int, str]:
        return self.revision, self.writer

    def merge(self, other: Lww[T]) -> Lww[T]:
        return other if other.stamp > self.stamp else self
