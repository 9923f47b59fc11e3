"""Summaries of the environments on a host, including orphaned ones."""

from collections.abc import Mapping
from enum import StrEnum

from forge.plan.values import Owner
from praxis_frozen import Frozen


class EnvironmentStatus(StrEnum):
    """The status of a lab in `praxis-forge ls`, which depends on whether its state directory exists.

    UP, STOPPED or SUSPENDED: the directory exists. ORPHAN: the directory is gone or belongs to another lab.
    UNKNOWN: the engine has the lab's resources, but no directory is registered, as for another user's or
    machine's lab. MOVED: the directory exists under another path.
    """

    UP = "up"
    STOPPED = "stopped"
    SUSPENDED = "suspended"
    MOVED = "moved"
    ORPHAN = "orphan"
    UNKNOWN = "unknown"


class EnvironmentSummary(Frozen):
    """One lab's row in the output of `praxis-forge ls`.

    Attributes:
        resources: The number of resources in the lab's state file, or None if there is no state file.
        on_engine: The number of the lab's containers, networks and nodes on the container engine.
        last: The lab's last operation.
    """

    owner: Owner
    state: EnvironmentStatus
    runtime: str = ""
    state_dir: str = ""
    resources: int | None = None
    on_engine: int = 0
    last: str = ""


def unregistered_environments(
    known: Mapping[str, EnvironmentSummary], engine: Mapping[Owner, int]
) -> tuple[EnvironmentSummary, ...]:
    """Return an UNKNOWN row of `ls` for each lab that the container engine has, but *known* lacks.

    *known* is keyed by lab id, and *engine* has the number of each lab's resources on the engine.
    """
    return tuple(
        EnvironmentSummary(owner, EnvironmentStatus.UNKNOWN, runtime="docker", on_engine=count)
        for owner, count in sorted(
            engine.items(), key=lambda pair: (pair[0].environment, pair[0].environment_id)
        )
        if owner.environment_id not in known
    )
