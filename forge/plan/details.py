"""What an observer found about a resource, beyond its phase. forge/render/details.py has the words."""

from enum import Enum, auto
from typing import Final

from praxis_frozen import Frozen


class Mark(Enum):
    """A special state within a `Phase`. A comment names the values that its `Detail` carries."""

    NONE = auto()
    REPORTED = auto()  # the message of the engine, of an error, or of a kind's own check for drift
    CREATION_UNFINISHED = auto()

    # A service.
    PAUSED = auto()
    """It is STOPPED, and its processes are frozen."""
    EXITED = auto()
    """It is COMPLETED, and may be a finished job or a server that is down."""
    REPEAT_FAILED = auto()
    """It is a FAILED run-once service. Only a whole `up`, or a command that names it, starts it again."""
    RESTARTING = auto()
    NEVER_STARTED = auto()
    OUT_OF_MEMORY = auto()
    NETWORK_GONE = auto()
    OTHER_STATUS = auto()  # the container's status

    # A cluster.
    UNREACHABLE = auto()  # the error
    """It is STOPPED, because its API server does not respond."""
    API_MOVED = auto()  # the new address
    NODES_DOWN = auto()  # each node with its state
    NODES_RESTARTED = auto()
    DAEMON_GONE = auto()
    DAEMON_STOPPED = auto()
    KUBECONFIG_MISSING = auto()
    OWNER_MARKER_MISSING = auto()
    FOREIGN = auto()
    CONTEXT_CHANGED = auto()  # the context
    CONTEXT_REPOINTED = auto()  # the context

    # A step, or another resource that is known from its record.
    PENDING = auto()
    """It is BROKEN although unchanged, because an earlier run has marked it to be run again."""
    APPLY_UNFINISHED = auto()
    RENEWAL_DUE = auto()
    MODIFIED = auto()
    OBJECTS_MODIFIED = auto()  # the objects
    OVERLAPS = auto()  # the step that must run

    # An image or a volume.
    TAG_TAKEN = auto()
    PARENT_CHANGED = auto()
    NOT_MOUNTED = auto()
    SIZE_DIFFERS = auto()


class Detail(Frozen):
    """A mark, with the values that its wording needs."""

    mark: Mark = Mark.NONE
    values: tuple[str, ...] = ()


NO_DETAIL: Final = Detail()


def detail_of(mark: Mark, *values: object) -> Detail:
    return Detail(mark, tuple(map(str, values)))


def reported(message: str, otherwise: Mark = Mark.NONE) -> Detail:
    """Return a detail that passes a message on, or the mark *otherwise* if the message is empty."""
    return detail_of(Mark.REPORTED, message) if message else Detail(otherwise)
