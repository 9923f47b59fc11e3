"""Interface for impairing the traffic between a lab's clusters and services."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from forge.plan.faults.links import Paths, Refusal, Topology
from forge.plan.interfaces.calls import CallWatch
from forge.plan.values import Key


class Links(Protocol):
    """Applies delay, loss, partitions and refusals to the traffic between clusters and services."""

    def prepare(self, paths: Paths) -> None:
        """Check that the traffic on these paths can be delayed or dropped, and fetch the tools for that.

        Raises ForgeError if that is impossible.
        """
        ...

    def prepare_host(self, wanted: Topology, service: Key, *, is_cut: bool) -> Sequence[str]:
        """Check that a network fault between a service and this machine can work. Raises ForgeError if not.

        Returns warnings about traffic that the fault will not affect. *is_cut* is True if it drops all
        packets.
        """
        ...

    def should_hold_at_target(self, wanted: Topology, target: Key) -> bool:
        """Whether a service that is partitioned both ways should also drop what it receives.

        It should if another service may lose its rules by restarting, and the kernel has the means.
        """
        ...

    def apply(self, wanted: Topology, verify: Collection[Key]) -> None:
        """Set the delay, loss, partitions and refusals of the running clusters and services to *wanted*.

        Unchanged paths are not disturbed. The clusters and services in *verify* are also repaired if someone
        else changed their rules. This is not thread-safe. Raises OperationFailed.
        """
        ...

    def drift(self, wanted: Topology) -> Mapping[frozenset[Key], str]:
        """Describe each difference between the network rules in force and the delay and loss in *wanted*.

        The result is keyed by the pair of clusters or services that the difference concerns.
        """
        ...

    def has_met_traffic(self, wanted: Topology, paths: Paths, since: float) -> bool:
        """Return True if any packet or connection has passed between the endpoints of a network fault.

        *paths* holds the fault's (sender, receiver) pairs, and *since* is the Unix time at which it began.
        """
        ...

    def prepare_refusal(self, wanted: Topology, refusal: Refusal) -> Sequence[str]:
        """Check that a `refuse` fault can work, and fetch its tools. Raises ForgeError if it cannot.

        Returns warnings about connections that the fault will not affect.
        """
        ...

    def refusal_lapse(self, wanted: Topology, refusal: Refusal) -> str:
        """Return why a peer can connect to the target of an active `refuse` fault, or "" if none can."""
        ...

    def has_refused(self, wanted: Topology, refusal: Refusal, since: float) -> bool:
        """Return True if an active `refuse` fault has reset or refused a connection since it began."""
        ...

    def watch_calls(self, wanted: Topology) -> AbstractContextManager[CallWatch]:
        """Observe who calls the lab's services, from entering the block to leaving it. Raises ForgeError."""
        ...
