"""Interface for dropping, refusing and observing the traffic of pods on a kind cluster's nodes."""

from collections.abc import Collection, Mapping
from typing import Protocol

from forge.plan.faults.pod_traffic import PodPlace, PodRoute, PodTraffic
from forge.plan.network.sockets import TcpSocket
from praxis_frozen import Frozen


class NodeRoutes(Frozen):
    """One node's routes to the pods that a network fault targets, and any obstacle to firewall rules.

    Attributes:
        routes: The route to each pod address.
        problem: Why rules on this node would not be reliable, or an empty string.
    """

    routes: Mapping[str, PodRoute]
    problem: str = ""


class PodSockets(Protocol):
    """Reads the TCP sockets of a cluster's pods. Not thread-safe."""

    def read(self, pods: Collection[PodPlace]) -> Mapping[PodPlace, Collection[TcpSocket]]:
        """Return the sockets of each pod that can be read, without those of the kubelet's probes."""
        ...

    def close(self) -> None: ...


class PodNetwork(Protocol):
    """Applies firewall rules between pods on one cluster's nodes. Methods raise OperationFailed.

    It covers the nodes as they were when this object was made.
    """

    def node_runs(self) -> Mapping[str, str]:
        """Map each running node's name to a token that changes whenever the node restarts."""
        ...

    def inspect(self, traffic: PodTraffic) -> Mapping[str, NodeRoutes]:
        """Read the routes on each node that has a target pod. Changes nothing."""
        ...

    def apply(
        self, traffic: PodTraffic, nodes: Mapping[str, NodeRoutes], callers: Collection[PodPlace] = ()
    ) -> Collection[PodPlace]:
        """Install a pod network fault's firewall rules, atomically on each node.

        They replace earlier rules of the same fault. A refusal then resets the open connections, and
        checks the client pods in *callers*. It returns those that may not have received their RST packet.
        """
        ...

    def remove(self, traffic: PodTraffic, *, keep_on: Collection[str] = ()) -> None:
        """Remove a fault's rules from all running nodes but *keep_on*. Succeeds if there are none.

        Raises OperationFailed FG0796 if a paused node still has them.
        """
        ...

    def dropped_packets(self, traffic: PodTraffic) -> int | None:
        """Count what a fault has dropped, reset or refused. Return None if a node has lost the rules."""
        ...

    def sockets(self) -> PodSockets:
        """Return a reader of the pods' sockets, which the caller must close."""
        ...
