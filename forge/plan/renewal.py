"""Choose what a sweep does to a lab between its rounds. No I/O.

A server remembers a failover, so each fault should meet a newly started lab. But the parts of a lab belong
together: a job has configured a server, and a marker in a folder says that a volume is filled. Renewing only
some of them makes a lab that `up` never makes. So one choice covers the whole lab.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from enum import StrEnum

from forge.plan.data import is_named_volume
from forge.plan.values import Key
from forge.spec.services import Service


class Renewal(StrEnum):
    """What happens to the whole lab between two rounds of a sweep."""

    DISCARD = "discard"  # its data is deleted, and everything runs again
    RESTART = "restart"  # its data stays, and everything runs again
    NONE = "none"  # nothing is restarted


@dataclass(frozen=True, slots=True)
class LabSurvey:
    """What a sweep found in a lab before its first fault, as phrases for the user.

    Attributes:
        other_data: The data that the sweep did not make, and so may not discard.
        obstacles: Why a restart could lose data, or would leave out a part of what `up` did.
    """

    other_data: tuple[str, ...] = ()
    obstacles: tuple[str, ...] = ()

    @property
    def renewal(self) -> Renewal:
        """The most thorough renewal that is safe."""
        if self.obstacles:
            return Renewal.NONE
        return Renewal.RESTART if self.other_data else Renewal.DISCARD

    @property
    def carried_data(self) -> tuple[str, ...]:
        """What outlives a round, and may carry its failover into the next."""
        return ("the whole lab, which is not restarted",) if self.obstacles else self.other_data


def written_volumes(services: Sequence[Service], existing: Collection[Key]) -> list[Key]:
    """Return the existing volumes that these services mount for writing, or that their images declare."""
    mounted: set[str | None] = set()
    for service in services:
        mounted.update(mount.name for mount in service.volumes if not mount.read_only)
    service_names = {service.name for service in services}
    found = []
    for key in sorted(existing):
        if is_named_volume(key):
            is_written = key.name in mounted
        else:
            is_written = key.traits.is_storage and key.name.partition("/")[0] in service_names
        if is_written:
            found.append(key)
    return found
