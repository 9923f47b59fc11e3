"""Read and reset the TCP connections of the pods on kind's nodes.

The node enters each pod's network namespace, so a pod's image needs no tools.
"""

import re
import shlex
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final

from forge.host.engine import Engine, EngineError
from forge.host.engine.shell import Shell
from forge.host.links.keepalives import send_keepalives
from forge.host.links.resets import SOCKET_TABLES, Resets, reset_connections
from forge.plan.faults.pod_traffic import PodPlace
from forge.plan.network import sockets
from forge.plan.network.sockets import TcpSocket
from forge.threads import parallel_map
from praxis_frozen import Frozen

_WORKERS: Final = 8
_NEXT: Final = "--- next"
# For each address, this prints the node's route to it, and the device, which names the pod's namespace.
_LOCATE: Final = r"""
for address in {addresses}; do
  route=$(ip -o route get "$address") || continue
  device=${{route#* dev }}
  echo "$route $(ip -o link show "${{device%% *}}" 2>/dev/null || :)"
done
"""
_PLACE: Final = re.compile(r"^(\S+) .*dev veth.* src ([0-9a-f.:]+) .* link-netns (\S+)", re.MULTILINE)


class _Namespace(Frozen):
    """A pod's network namespace, and the node's addresses from which the kubelet probes the pod."""

    name: str
    node_addresses: frozenset[str]


class NodeSockets:
    """A shell on a node, which reads its pods' sockets. Not thread-safe. Methods raise EngineError."""

    def __init__(self, engine: Engine, node_id: str) -> None:
        self._shell = Shell(engine, ("exec", "--interactive", node_id, "sh"))
        self._namespaces: dict[PodPlace, _Namespace] = {}

    def close(self) -> None:
        self._shell.close()

    def read(self, pods: Collection[PodPlace]) -> dict[PodPlace, list[TcpSocket]]:
        """Return each pod's sockets, without those of the kubelet's probes.

        A pod is left out if its network namespace cannot be found.
        """
        self._locate([pod for pod in pods if pod not in self._namespaces])
        found = [pod for pod in pods if pod in self._namespaces]
        of_pods = [f"{self._enter(pod)} sh -c {shlex.quote(SOCKET_TABLES)} 2>/dev/null || :" for pod in found]
        output = self._shell.run(f"\necho {_NEXT}\n".join([*of_pods, SOCKET_TABLES, *of_pods]))
        texts = output.split(_NEXT)
        of_node = sockets.parse_tables(texts[len(found)])
        tables = {}
        for pod, first, second in zip(found, texts, texts[len(found) + 1 :], strict=False):
            if not second.strip():
                del self._namespaces[pod]  # the pod has ended, or has a new sandbox
                continue
            before, after = sockets.parse_tables(first), sockets.parse_tables(second)
            tables[pod] = list(_without_probes(before, of_node, after, self._namespaces[pod].node_addresses))
        return tables

    def reset(self, pod: PodPlace, is_refused: Callable[[TcpSocket], bool]) -> Resets:
        if pod not in self.read([pod]):
            return Resets(0, "its network namespace was not found on the node")
        return reset_connections(lambda: self.read([pod]).get(pod, []), self._shell.run, is_refused)

    def repeat_resets(
        self, pods: Collection[PodPlace], sources: Collection[tuple[str, int]]
    ) -> set[PodPlace]:
        """Send a TCP keepalive on each client socket that is still open after the server's reset.

        Return the pods in which a keepalive went unanswered. No socket is disconnected, because an unrelated
        connection can use the same local port.

        Args:
            sources: The client's address and port of each connection that was reset.
        """
        owners: dict[int, PodPlace] = {}
        for pod, table in self.read(pods).items():
            for one in table:
                if one.state == sockets.ESTABLISHED and one.local in sources:
                    owners[one.inode] = pod
        return {owners[inode] for inode in send_keepalives(sorted(owners), self._shell.run)}

    def _enter(self, pod: PodPlace) -> str:
        return shlex.join(["nsenter", f"--net=/run/netns/{self._namespaces[pod].name}"])

    def _locate(self, pods: Collection[PodPlace]) -> None:
        if not pods:
            return
        addresses = " ".join(shlex.join(pod.addresses) for pod in pods)
        places = _PLACE.findall(self._shell.run(_LOCATE.format(addresses=addresses)))
        for pod in pods:
            own = [(source, name) for address, source, name in places if address in pod.addresses]
            if own:
                self._namespaces[pod] = _Namespace(own[0][1], frozenset(source for source, _ in own))


class ClusterSockets:
    """The `PodSockets` of a kind cluster. *nodes* has the container id of each node."""

    def __init__(self, engine: Engine, nodes: Mapping[str, str]) -> None:
        self._engine = engine
        self._nodes = nodes
        self._open: dict[str, NodeSockets] = {}

    def read(self, pods: Collection[PodPlace]) -> dict[PodPlace, list[TcpSocket]]:
        def read_node(node: str) -> dict[PodPlace, list[TcpSocket]]:
            if node not in self._open:
                self._open[node] = NodeSockets(self._engine, self._nodes[node])
            try:
                return self._open[node].read([pod for pod in pods if pod.node == node])
            except EngineError:  # the node has stopped, so the next call opens a new shell
                self._open.pop(node).close()
                return {}

        tables = {}
        for found in parallel_map(
            read_node, sorted({pod.node for pod in pods} & self._nodes.keys()), _WORKERS
        ):
            tables.update(found)
        return tables

    def close(self) -> None:
        while self._open:
            self._open.popitem()[1].close()


def _without_probes(
    before: Collection[TcpSocket],
    of_node: Collection[TcpSocket],
    after: Collection[TcpSocket],
    node_addresses: Collection[str],
) -> Iterator[TcpSocket]:
    """Yield a pod's sockets, read *before* and *after* the node's own, except those of probes.

    A call through a node port has the same source address as a probe, but no socket on the node. To be sure
    of that, the connection must have been open for as long as the node's table was read.
    """
    from_node = {(one.address, one.port) for one in of_node}
    were_open = {(one.remote_address, one.remote_port) for one in before if one.state == sockets.ESTABLISHED}
    for one in after:
        remote = (one.remote_address, one.remote_port)
        is_forwarded = one.state == sockets.ESTABLISHED and remote in were_open and remote not in from_node
        if one.remote_address not in node_addresses or is_forwarded:
            yield one
