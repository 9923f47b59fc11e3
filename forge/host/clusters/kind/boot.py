"""Notice that KIND nodes have restarted, and wait for their pods and load-balancer addresses."""

import json
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from forge.host.clusters import readiness, restart
from forge.host.clusters.api import ClusterApi
from forge.host.clusters.kind import faulted_nodes, recovery
from forge.host.clusters.kind.address_probe import AddressProbe
from forge.host.clusters.kind.nodes import Node
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.engine import Engine
from forge.plan.interfaces.progress import Cancel, Progress
from praxis_frozen import Frozen

BOOT_S: Final = 180.0
"""How long after its start a node counts as booting. Three nodes on two busy cores need about 90 s."""

_FILE: Final = "node-starts.json"
_POLL_S: Final = 0.4


class NodeBoot(Frozen):
    """One boot of a KIND cluster. `started` maps each node's name to the Unix time of its last start."""

    started: Mapping[str, float]

    @classmethod
    def inspect(cls, engine: Engine, nodes: Sequence[Node]) -> NodeBoot:
        found = engine.inspect_containers([node.id for node in nodes])
        return cls({container.name: container.started_at or 0.0 for container in found})

    @property
    def seconds_left(self) -> float:
        return min(BOOT_S, max(self.started.values(), default=0.0) + BOOT_S - time.time())

    def record(self, folder: ClusterDirectory) -> None:
        """Save the nodes' start times, to record that Forge has waited for this boot."""
        folder.write_file(_FILE, json.dumps(self.started).encode())

    def is_new(self, folder: ClusterDirectory) -> bool:
        """Return whether the cluster's nodes have just restarted, and Forge has not yet waited for that boot.

        That is so if a node started within the last BOOT_S seconds, and the start times differ from those
        recorded in *folder*. The result is False if none are recorded. A node with a fault does not count,
        because the fault's restore waits for it.
        """
        try:
            recorded = dict(json.loads((folder.path / _FILE).read_bytes()))
        except OSError, ValueError, TypeError:
            return False
        names = {*recorded, *self.started}.difference(faulted_nodes.read(folder))
        return self.seconds_left > 0 and any(recorded.get(name) != self.started.get(name) for name in names)

    def wait(self, cluster: str, pending: Callable[[], str], progress: Progress, cancel: Cancel) -> str:
        """Poll until *pending* returns "" or BOOT_S have passed since the last node started.

        *pending* describes what the cluster still lacks. Returns its last result.
        """
        return readiness.await_cluster(cluster, pending, self.seconds_left, progress, cancel, pause_s=_POLL_S)

    def wait_for_api(
        self, cluster: str, pending: Callable[[], str], progress: Progress, cancel: Cancel
    ) -> str:
        """Wait for the cluster's API server, by polling *pending* until it returns "" or time is up.

        *pending* describes why the API is not usable yet, and its last result is returned. The wait lasts for
        the rest of the nodes' boot time (BOOT_S), but at least SILENCE_S.
        """
        timeout_s = max(self.seconds_left, readiness.SILENCE_S)
        return readiness.await_cluster(cluster, pending, timeout_s, progress, cancel, pause_s=_POLL_S)

    def pending_workloads(self, api: ClusterApi, probe: AddressProbe) -> str:
        """Describe what a restarted cluster is still waiting for, or return "" if it has recovered.

        That may be its API server, a pod, a controller or a load-balancer address. Raises ApiUnreachable or
        WrongCluster.
        """
        if missing := restart.pending_pods(api, self.started):
            return missing
        services, pods = (restart.list_items(api, f"/api/v1/{kind}") for kind in ("services", "pods"))
        for address, port in recovery.load_balancer_ports(services, pods):
            if probe.is_pending(address, port):
                return f"load balancer address {address}:{port} to accept connections"
        return ""
