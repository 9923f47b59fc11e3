"""Interface for impairing the traffic between a lab's clusters and services."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from forge.plan.links import Paths, Topology
from forge.plan.values import Key


class Links(Protocol):
    """Applies delay, loss and partitions to the traffic between clusters and services."""

    def prepare(self, paths: Paths) -> None:
        """Check that the traffic on these paths can be delayed or dropped, and fetch the tools for that.

        Raises ForgeError if that is impossible.
        """
        ...

    def prepare_host(self, wanted: Topology, service: Key, *, is_cut: bool) -> Sequence[str]:
        """Check that a fault between a service and this machine would take effect. Raises ForgeError.

        Returns warnings about the traffic that it will not cover.
        """
        ...

    def apply(self, wanted: Topology, verify: Collection[Key]) -> None:
        """Set the delay, loss and partitions between the running clusters and services to match *wanted*.

        Unchanged paths are not disturbed. The clusters and services in *verify* are also repaired if someone
        else changed their rules. This is not thread-safe. Raises OperationFailed.
        """
        ...

    def drift(self, wanted: Topology) -> Mapping[frozenset[Key], str]:
        """Describe how the running lab's links differ from *wanted*, for each pair of ends."""
        ...

    def has_met_traffic(self, wanted: Topology, paths: Paths, since: float) -> bool:
        """Whether a packet or a connection has used these paths of a fault, which began at *since*."""
        ...
