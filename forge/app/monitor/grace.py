"""Decide whether the map shows an object that is not ready as starting, or as failing. No I/O."""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime

from forge.plan.faults.reach import last_touched_at
from forge.plan.objects import FIELD_MANAGER, Object
from forge.stack.objects.handover import HELM_MANAGER
from forge.stack.patches.writing import MANAGER as PATCH_MANAGER
from praxis_frozen import Frozen

_STARTING_S = 60.0
_STEP_MANAGERS = (FIELD_MANAGER, HELM_MANAGER, PATCH_MANAGER)


class Grace(Frozen):
    """Gives an object of one cluster a minute to become ready, after something has touched that object.

    A command that leaves an object alone gives it no time, so that a failure never looks like a recovery.

    Attributes:
        restored: The Unix time at which each of the lab's faults ended, by the fault's name.
        cluster_started_at: The Unix time at which a command last created or started the cluster.
    """

    cluster: str
    now: float
    restored: Mapping[str, float]
    cluster_started_at: float

    def restored_at(self, targets: Collection[str]) -> float:
        """Return when the last fault on these targets, their node or their cluster ended, or 0."""
        return last_touched_at(self.restored, self.cluster, targets)

    def covers(self, objects: Sequence[Object], targets: Collection[str]) -> bool:
        """Whether an object is still starting. *objects* has it and its pods, and *targets* their IDs."""
        touched_at = max(self.cluster_started_at, self.restored_at(targets), *map(_written_at, objects))
        return self.now - touched_at < _STARTING_S


def _written_at(one: Object) -> float:
    """Return when an object was created, or last changed by a step."""
    times = [one["metadata"]["creationTimestamp"]]
    for entry in one["metadata"].get("managedFields") or ():
        if entry.get("manager") in _STEP_MANAGERS and entry.get("time"):
            times.append(entry["time"])
    return max(map(datetime.fromisoformat, times)).timestamp()
