"""Interface to Forge's record of Jobs that Kubernetes deletes after they finish."""

from collections.abc import Sequence
from typing import Protocol

from forge.plan.objects import Object
from praxis_frozen import Frozen


class SeenJob(Frozen):
    """The last seen state of a Kubernetes Job, kept because Kubernetes may delete a finished Job.

    Attributes:
        job: The object, without its pod template and annotations.
        seen_at: When Forge last saw the Job change, in Unix seconds.
        is_new: True if no earlier Forge command has seen this Job.
    """

    job: Object
    seen_at: float
    is_new: bool = False


class JobHistory(Protocol):
    """Stores the last seen state of each Job with `ttlSecondsAfterFinished` in a cluster. Thread-safe."""

    def note(self, job: Object) -> None:
        """Remember a Job's latest state in memory, until `save` writes it to disk.

        A Job is ignored if it has no `ttlSecondsAfterFinished`, belongs to a CronJob, or was already seen to
        have finished.
        """
        ...

    def all(self) -> Sequence[SeenJob]: ...

    def save(self) -> None:
        """Write the noted Jobs to disk. Raises OSError."""
        ...

    def end_run(self) -> None:
        """Clear the Job states held in memory at the end of a command.

        Those that `save` wrote stay on disk.
        """
        ...
