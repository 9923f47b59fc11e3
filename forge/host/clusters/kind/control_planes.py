"""Let pods run in a cluster that has several control planes and no workers.

kind does this only for a single node. Otherwise nothing could be scheduled, MetalLB included, and no node
would announce a load balancer's address.
"""

from copy import deepcopy

from forge.errors import OperationFailed
from forge.host.clusters.api import ApiUnreachable, ClusterApi, WrongCluster
from forge.plan.objects import Object

_ROLE = "node-role.kubernetes.io/control-plane"
_NO_LOAD_BALANCERS = "node.kubernetes.io/exclude-from-external-load-balancers"
_NODES = "/api/v1/nodes"
_ATTEMPTS = 10


def open_to_pods(api: ClusterApi, cluster: str) -> None:
    """Let pods run on the control planes of a cluster without workers.

    It removes the taint and the label that keep workloads away. Raises OperationFailed FG0703.
    """
    why = ""
    # The kubelets update the same Node objects, so a PUT can fail with a conflict and has to be repeated.
    for _ in range(_ATTEMPTS):
        try:
            status, listed = api.get(_NODES)
            changed = opened(listed["items"]) if status == 200 else []
            statuses = {status} | {api.put(f"{_NODES}/{n['metadata']['name']}", n)[0] for n in changed}
        except (ApiUnreachable, WrongCluster) as error:
            why = str(error)
            continue
        if statuses == {200}:
            return
        why = f"its API answered with {max(statuses)}"
    what = f"cannot let pods run on the control planes of cluster {cluster!r}"
    raise OperationFailed("FG0703", what, why=why, hint="run `praxis-forge up` again, or add a worker")


def opened(nodes: list[Object]) -> list[Object]:
    """Return copies of the control-plane nodes without the taint and label that keep workloads away.

    Only nodes that need the change are returned, and none if the cluster has a worker.
    """
    if any(_ROLE not in node["metadata"].get("labels", {}) for node in nodes):
        return []
    changed = []
    for node in nodes:
        wanted = deepcopy(node)
        wanted["metadata"]["labels"].pop(_NO_LOAD_BALANCERS, None)
        spec = wanted.get("spec") or {}
        if spec.get("taints"):
            spec["taints"] = [taint for taint in spec["taints"] if taint["key"] != _ROLE]
        if wanted != node:
            changed.append(wanted)
    return changed
