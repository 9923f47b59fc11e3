"""Decide whether one node and its pods are back after a fault. No I/O.

Kubernetes may not have noticed the fault yet, and then still serves the status from before it.
"""

from collections.abc import Collection, Sequence

from forge.host.clusters.kind import recovery
from forge.host.clusters.kind.recovery import is_ready_since, ready_condition, seconds
from forge.plan.objects import Object

_TAINTS_OF_A_LOST_NODE = ("node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready")


def pending_node(node: Object, started_at: float) -> str:
    """Describe what a node lacks before it takes pods again, or return "".

    *started_at* is the Unix time at which its container last started.
    """
    name = node["metadata"]["name"]
    has_reported = recovery.last_heartbeat(node) >= int(started_at)
    if not has_reported or ready_condition(node).get("status") != "True":
        return f"node {name} to become ready"
    if any(taint["key"] in _TAINTS_OF_A_LOST_NODE for taint in node["spec"].get("taints") or ()):
        return f"node {name} to accept pods again"
    return ""


def pending_pods(
    node: str,
    started_at: float,
    fault_at: float,
    pods: Sequence[Object],
    slices: Sequence[Object],
    stateful_sets: Sequence[Object],
) -> str:
    """Describe a pod of a restored node that does not serve yet, or return "".

    A pod that has finished, or that was already unready before the fault, is not waited for. Nor is one on
    another node whose StatefulSet is newer than the fault.
    """
    metadata_of_sets = [one["metadata"] for one in stateful_sets]
    older_sets = {one["uid"] for one in metadata_of_sets if seconds(one["creationTimestamp"]) <= fault_at}
    awaited = [pod for pod in pods if _is_awaited(pod, node, fault_at, older_sets)]
    for pod in awaited:
        metadata = pod["metadata"]
        name = f"pod {metadata['namespace']}/{metadata['name']}"
        if "deletionTimestamp" in metadata:
            return f"{name} to terminate"
        since = started_at if pod["spec"].get("nodeName") == node else 0.0
        if ready_condition(pod).get("status") != "True" or not is_ready_since(pod, since):
            return f"{name} to become ready"
    return recovery.pending_endpoints(awaited, slices)


def _is_awaited(pod: Object, node: str, fault_at: float, older_sets: Collection[str]) -> bool:
    metadata = pod["metadata"]
    is_on_node = pod["spec"].get("nodeName") == node
    # A StatefulSet replaces an evicted pod only once the node has ended it, and perhaps on another node.
    is_member = any(owner["uid"] in older_sets for owner in metadata.get("ownerReferences") or ())
    if "deletionTimestamp" in metadata:
        return is_on_node and is_member and not metadata.get("finalizers")
    is_replacement = is_member and seconds(metadata.get("creationTimestamp")) >= int(fault_at)
    if not (is_on_node or is_replacement) or pod["status"].get("phase") not in ("Running", "Pending"):
        return False
    ready = ready_condition(pod)
    return ready.get("status") != "False" or seconds(ready.get("lastTransitionTime")) >= int(fault_at)
