"""Inject and undo faults on single nodes of a kind cluster, through their containers."""

from forge.host.clusters.kind import faulted_nodes, node_partition, nodes, power
from forge.host.clusters.kind.boot import NodeBoot
from forge.host.clusters.kind.nodes import Node
from forge.host.clusters.kind.paused import require_none_paused
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.engine.errors import engine_errors
from forge.plan.faults.records import ContainerRun, FaultMode
from forge.plan.interfaces.node_control import NodeContainer


class KindNodeControl:
    """The `NodeControl` of a kind cluster.

    Args:
        own_folder: The cluster's folder, if Forge created the cluster. Without it, the containers are the
            user's, so their restart policy and their networks are left as they are.
    """

    def __init__(self, cluster: nodes.ClusterNodes, own_folder: ClusterDirectory | None) -> None:
        self._engine = cluster.engine
        self._cluster = cluster
        self._own_folder = own_folder

    def containers(self) -> dict[str, NodeContainer]:
        return {node.name: NodeContainer(node.role, node.state, _run_of(node)) for node in self._nodes()}

    def inject(self, node: str, mode: FaultMode) -> None:
        if self._own_folder is not None:
            faulted_nodes.add(self._own_folder, node, mode)
        with engine_errors(f"cannot {mode} the node {node}"):
            for found in self._named(node):
                if found.running:
                    self._inject(found, mode)

    def _inject(self, node: Node, mode: FaultMode) -> None:
        if mode is FaultMode.PARTITION:
            node_partition.cut(self._engine, node)
        elif mode is FaultMode.PAUSE:
            power.freeze(self._engine, [node])
        else:
            if self._own_folder is not None:
                power.prepare_stop(self._engine, [node], self._own_folder)
            if mode is FaultMode.KILL:
                self._engine.call(lambda docker: docker.container.kill(node.id))
            # This also waits for the exit after a kill, and keeps the restart policy from starting the node.
            nodes.stop(self._engine, [node])

    def undo(self, node: str, mode: FaultMode, run: ContainerRun) -> None:
        what = f"cannot restore the node {node}"
        with engine_errors(what):
            for found in self._named(node):
                if self._own_folder is not None:
                    power.start(self._engine, [found], self._own_folder)
                elif _run_of(found) == run:
                    self._resume_users_node(found, mode, what)
            for found in self._named(node):
                if mode is FaultMode.PARTITION and found.running and _run_of(found) == run:
                    node_partition.heal(self._engine, found)

    def _resume_users_node(self, node: Node, mode: FaultMode, what: str) -> None:
        """Start or unpause a node that the fault has halted, but not one that someone else has."""
        if mode is FaultMode.PARTITION:
            require_none_paused(self._engine, [node], what)
        elif (node.state == "paused") == (mode is FaultMode.PAUSE):
            nodes.start(self._engine, [node])

    def release(self, node: str) -> None:
        if self._own_folder is not None:
            NodeBoot({one.name: one.started_at for one in self._nodes()}).record(self._own_folder)
            faulted_nodes.remove(self._own_folder, node)

    def is_cut_off(self, node: str) -> bool:
        with engine_errors(f"cannot inspect the node {node}"):
            return any(node_partition.is_cut(self._engine, found) for found in self._named(node))

    def _named(self, name: str) -> list[Node]:
        """Return the node of that name, in a list that is empty if its container was deleted."""
        return [node for node in self._nodes() if node.name == name]

    def _nodes(self) -> tuple[Node, ...]:
        with engine_errors(f"cannot list the nodes of cluster {self._cluster.name}"):
            return self._cluster.find()


def _run_of(node: Node) -> ContainerRun:
    return ContainerRun(node.id, node.started_at)
