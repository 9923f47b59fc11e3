"""Summaries of the environments on a host, including orphaned ones."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from forge.plan.values import Owner


class EnvironmentStatus(StrEnum):
    """The status of a lab in `praxis-forge ls`, which depends on whether its state directory exists.

    UP, STOPPED or SUSPENDED: it does. ORPHAN: it is gone or now belongs to another environment. UNKNOWN: the
    engine has the environment's resources but no directory is registered (another user or machine). MOVED: it
    exists under another path.
    """

    UP = "up"
    STOPPED = "stopped"
    SUSPENDED = "suspended"
    MOVED = "moved"
    ORPHAN = "orphan"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class EnvironmentSummary:
    """One row of the environment listing.

    Attributes:
        resources: Count in the state file, None without one.
        on_engine: Count of its containers, networks and nodes.
        last: Its last operation.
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
    """List environments found on the engine but missing from `known`, which is keyed by environment id."""
    return tuple(
        EnvironmentSummary(owner, EnvironmentStatus.UNKNOWN, runtime="docker", on_engine=count)
        for owner, count in sorted(
            engine.items(), key=lambda pair: (pair[0].environment, pair[0].environment_id)
        )
        if owner.environment_id not in known
    )
