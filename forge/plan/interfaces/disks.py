"""Interface to the storage behind named volumes. A volume with a size is a disk: a file system of its own."""

from collections.abc import Callable, Collection
from contextlib import AbstractContextManager
from typing import Protocol

from forge.plan.values import Key, Observed, Owner


class Disks(Protocol):
    """Creates disks for named volumes, and injects disk faults. Methods raise OperationFailed FG0841."""

    def why_no_size(self) -> str:
        """Return why this host cannot give a volume a file system of a fixed size, or "" if it can."""
        ...

    def ensure(self, key: Key, name: str, owner: Owner, size: int) -> None:
        """Create a named volume with its own file system of *size* bytes, unless the volume exists.

        A host that cannot make such file systems creates a plain volume.
        """
        ...

    def mounted_by(self, service: Observed) -> Collection[str]:
        """Return the ids of the volumes that a service mounts."""
        ...

    def why_bypassed(self, volume: Observed, service: Observed) -> str:
        """Return why some files that a service writes under a volume's mount point miss the volume, or "".

        For example, the service's image may declare another `VOLUME` inside that mount point.
        """
        ...

    def was_written(self, volume: Observed, since: float) -> bool:
        """Whether any file on a volume has changed since a Unix time. A running service must mount it."""
        ...

    def why_no_power_loss(self, volume: Observed) -> str:
        """Return why a power loss cannot be simulated on this volume, or "" if it can."""
        ...

    def power_switch(self, volume: Observed) -> AbstractContextManager[Callable[[], bool]]:
        """Return a context manager that simulates a power loss on a volume.

        Entering it yields a function that discards the volume's unsynced writes, and returns False if it is
        known to have discarded nothing. Inside the block, kill the services that use the volume, and then
        call the function; their death does not flush the writes. They can start again after the block.
        """
        ...

    def fill(self, volume: Observed) -> None:
        """Use up all free space on a volume's disk, for `fault disk-full`."""
        ...

    def free(self, volume: Observed) -> None:
        """Release the space that `fill` has taken, if any."""
        ...
