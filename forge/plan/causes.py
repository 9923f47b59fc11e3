"""Why a plan changes a resource, or keeps it. forge/render/causes.py has the words for each reason."""

from enum import Enum, auto

from forge.plan.details import NO_DETAIL, Detail
from praxis_frozen import Frozen


class Reason(Enum):
    """One reason for a planned change. A comment names the values that its `ChangeCause` carries."""

    # The resource is missing.
    NOT_FOUND = auto()
    LOST = auto()
    BASE_RECREATED = auto()  # the network or cluster that it depends on

    # The resource differs from forge.yaml.
    EDITED = auto()
    VALUES_UNKNOWN = auto()
    REUSES_DATA = auto()
    CREATION_UNFINISHED = auto()
    REMOVAL_UNFINISHED = auto()
    DRIFT = auto()  # none: it has the observer's `detail`
    BASE_REPLACED = auto()  # the network or cluster that it depends on
    DEPENDENCY_CHANGES = auto()  # the dependency
    REPLACE_REQUESTED = auto()

    # An image must be built.
    REBUILD_REQUESTED = auto()
    NEVER_BUILT = auto()
    BUILD_UNFINISHED = auto()
    INPUTS_CHANGED = auto()  # the description of the changed files

    # A program must start, or is waited for.
    STOPPED = auto()
    UNREACHABLE = auto()
    LAB_RESTARTS = auto()
    FAILED = auto()  # the exit code
    KEEPS_EXITING = auto()
    NEVER_HEALTHY = auto()
    RESTARTED = auto()
    CLUSTER_STARTS = auto()  # the cluster
    ENDS_FAULT = auto()  # the fault

    # A program has read an input at its start.
    STARTED_BEFORE_CHANGE = auto()  # the input
    REPLACED_IF_CHANGED = auto()  # the input
    REPLACED_FOR_CHANGE = auto()  # the input
    RESTARTS_IF_CHANGED = auto()  # the input, the workload
    RESTARTS_FOR_CHANGE = auto()  # the input, the workload
    WORKLOAD_UNREADY = auto()  # the workload, its problem
    RERUNS_HOOK = auto()

    # The resource is removed.
    UNDECLARED = auto()
    DOWN = auto()
    RUNS_UNDO = auto()
    MOVED = auto()

    # The resource stays as it is.
    PRESENT = auto()
    RUNNING = auto()
    COMPLETED = auto()
    EXITED = auto()  # it may be a server that is down: see Mark.EXITED
    REPEAT_FAILED = auto()
    NO_AUTO_START = auto()
    ONLY_DOWN_DELETES = auto()
    DATA_STAYS = auto()  # the engine's volume
    DATA_SPARED = auto()  # the engine's volume, why `down` spares it
    OPENS_DATA = auto()  # the volume that may need this key or secret
    OLDER_THAN_TEST = auto()

    # Remarks that follow another reason.
    VOLUME_SWAPPED = auto()  # the mount's path, the engine's volume
    VOLUME_ABANDONED = auto()  # the mount's path, the engine's volume
    LINK_SETTINGS = auto()  # the settings


class ChangeCause(Frozen):
    """A reason, with the values that its wording needs."""

    reason: Reason
    values: tuple[str, ...] = ()
    detail: Detail = NO_DETAIL


type Causes = tuple[ChangeCause, ...]


def because(reason: Reason, *values: object) -> Causes:
    return (ChangeCause(reason, tuple(map(str, values))),)
