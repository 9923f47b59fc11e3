"""Decide whether the map shows an object that is not ready as starting, or as failing. No I/O."""

import math
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import datetime

from forge.plan.faults.reach import last_touched_at
from forge.plan.objects import FIELD_MANAGER, Object
from forge.stack.objects.handover import HELM_MANAGER
from forge.stack.patches.writing import MANAGER as PATCH_MANAGER
from praxis_frozen import Frozen

_STARTING_S = 60.0
_STEP_MANAGERS = (FIELD_MANAGER, HELM_MANAGER, PATCH_MANAGER)
_READY_CONDITIONS = ("Ready", "Available")


class Grace(Frozen):
    """Gives an object of one cluster a minute to become ready, after something has touched that object.

    A command that leaves an object alone gives it no time, so that a failure never looks like a recovery.

    Attributes:
        restored: The Unix time at which each of the lab's faults ended, by the fault's name.
        injected: The Unix time at which each of those faults had begun.
        cluster_started_at: The Unix time at which a command last created or started the cluster.
    """

    cluster: str
    now: float
    restored: Mapping[str, float]
    injected: Mapping[str, float]
    cluster_started_at: float

    def restored_at(self, targets: Collection[str]) -> float:
        """Return when the last fault on these targets, their node or their cluster ended, or 0."""
        return last_touched_at(self.restored, self.cluster, targets)

    def covers(self, objects: Sequence[Object], targets: Collection[str]) -> bool:
        """Whether an object is still starting. *objects* has it and its pods, and *targets* their IDs."""
        # A fault that began when the object was already failing is not the cause, so its end cures nothing.
        failed_by = min(map(_failed_by, objects))
        causes = {name: at for name, at in self.restored.items() if self.injected.get(name, 0) < failed_by}
        restored_at = last_touched_at(causes, self.cluster, targets)
        touched_at = max(self.cluster_started_at, restored_at, *map(_written_at, objects))
        return self.now - touched_at < _STARTING_S


def _written_at(one: Object) -> float:
    """Return when an object was created, or last changed by a step."""
    times = [one["metadata"]["creationTimestamp"]]
    for entry in one["metadata"].get("managedFields") or ():
        if entry.get("manager") in _STEP_MANAGERS and entry.get("time"):
            times.append(entry["time"])
    return max(map(datetime.fromisoformat, times)).timestamp()


def _failed_by(one: Object) -> float:
    """Return a time at which an object was already not ready, or infinity if its conditions do not tell."""
    with suppress(LookupError, TypeError, ValueError):  # the status of a custom resource may hold anything
        for condition in one["status"]["conditions"]:
            if condition["type"] in _READY_CONDITIONS and condition["status"] == "False":
                rounded_down = datetime.fromisoformat(condition["lastTransitionTime"])
                return rounded_down.timestamp() + 1
    return math.inf
