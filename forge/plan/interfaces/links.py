"""Interface for impairing the traffic between a lab's clusters and services."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from forge.plan.links import Paths, Topology
from forge.plan.values import Key


class Links(Protocol):
    """Applies delay, loss and partitions to the traffic between clusters and services."""

    def prepare(self, paths: Paths) -> None:
        """Check and fetch everything needed to impair these paths.

        Raises ForgeError if that is impossible.
        """
        ...

    def prepare_host(self, wanted: Topology, service: Key, *, is_cut: bool) -> Sequence[str]:
        """Check that a fault between a service and this machine would take effect. Raises ForgeError.

        Returns warnings about the traffic that it will not cover.
        """
        ...

    def apply(self, wanted: Topology, verify: Collection[Key]) -> None:
        """Make the running clusters and services match *wanted*, without disturbing unchanged paths.

        The ends in *verify* are also repaired if someone else changed them. This is not thread-safe.
        Raises OperationFailed.
        """
        ...

    def drift(self, wanted: Topology) -> Mapping[frozenset[Key], str]:
        """Describe how the running lab's links differ from *wanted*, for each pair of ends."""
        ...

    def has_met_traffic(self, wanted: Topology, paths: Paths, since: float) -> bool:
        """Whether a packet or a connection has used these paths of a fault, which began at *since*."""
        ...
