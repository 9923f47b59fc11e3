"""Interface for faults on the nodes of a kind cluster."""

from collections.abc import Mapping
from typing import Protocol

from forge.plan.faults.records import ContainerRun, FaultMode
from praxis_frozen import Frozen


class NodeContainer(Frozen):
    """The container of a node.

    Attributes:
        role: `worker`, `control-plane` or `external-load-balancer`.
        state: The engine's word for its state, such as `running`, `paused` or `exited`.
    """

    role: str
    state: str
    run: ContainerRun


class NodeControl(Protocol):
    """Stops, kills, pauses and cuts off the nodes of one cluster. Methods raise OperationFailed."""

    def containers(self) -> Mapping[str, NodeContainer]:
        """Return each node's container as it is now, by the node's name."""
        ...

    def inject(self, node: str, mode: FaultMode) -> None:
        """Apply a fault to a node. Until `release`, the cluster counts as running without that node."""
        ...

    def undo(self, node: str, mode: FaultMode, run: ContainerRun) -> None:
        """Undo a fault that hit this run of the node's container, even if it was injected only in part."""
        ...

    def release(self, node: str) -> None:
        """Make the cluster's state depend on this node again."""
        ...

    def is_cut_off(self, node: str) -> bool:
        """Return whether a running node has the firewall rules of a partition."""
        ...
