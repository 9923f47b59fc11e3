"""Interface to what Forge remembers of Jobs that Kubernetes deletes when they have finished."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from forge.plan.objects import Object


@dataclass(frozen=True, slots=True)
class SeenJob:
    """A Job as it was last seen.

    Attributes:
        job: The object, without its pod template and annotations.
        seen_at: When it was seen to change last, in Unix seconds.
        is_new: Whether the present run is the first that has seen it.
    """

    job: Object
    seen_at: float
    is_new: bool = False


class JobHistory(Protocol):
    """The latest Job of each name in one cluster, if it has `ttlSecondsAfterFinished`. Thread-safe."""

    def note(self, job: Object) -> None:
        """Remember this version of a Job, in memory."""
        ...

    def all(self) -> Sequence[SeenJob]: ...

    def save(self) -> None:
        """Store what was noted. Raises OSError."""
        ...

    def end_run(self) -> None:
        """Drop what is only in memory."""
        ...
