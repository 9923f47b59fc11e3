"""List the faults on a cluster's worker nodes, which a sweep runs only if an argument names nodes."""

from collections.abc import Iterator
from typing import Final

from forge.api import Lab
from forge.fault_run.workloads import loss_with_memory
from forge.plan.faults.records import FaultMode, FaultTarget, TargetType
from forge.plan.objects import Object
from forge.sweep.probe_times import ProbeHold
from forge.sweep.selection import Experiment, OptIn

_CONTROL_PLANE: Final = "node-role.kubernetes.io/control-plane"
_HOLD_S: Final = 75.0
"""Kubernetes notices a lost node within 55 s. The rest lets enough requests succeed without the node."""

_HOLD: Final = ProbeHold(_HOLD_S, _HOLD_S, "Kubernetes may not notice a lost node")
_LIKE_A_KILL: Final = OptIn("a node's pods do not shut down gracefully, so it is like a kill", has_row=False)


def of_nodes(lab: Lab, cluster: str, *, is_own: bool, why_no_kill: str) -> Iterator[Experiment]:
    """Yield an experiment for each fault on each worker of a kind cluster.

    Args:
        is_own: True if Forge created the cluster, and so can also stop its nodes.
        why_no_kill: Why a kill is skipped in this cluster, or "".
    """
    workers = [
        node["metadata"]["name"] for node in lab.objects(cluster, "nodes", selector=f"!{_CONTROL_PLANE}")
    ]
    if not workers:
        return
    pods = _all_pods(lab, cluster)
    modes = [FaultMode.PAUSE, FaultMode.PARTITION, FaultMode.KILL, *([FaultMode.STOP] if is_own else [])]
    for worker in workers:
        target = str(FaultTarget(TargetType.NODE, worker, cluster))
        losses = [loss_with_memory(pod) for pod in pods if pod["spec"].get("nodeName") == worker]
        why_not_ended = why_no_kill or next(filter(None, losses), "")
        for mode in modes:
            yield Experiment(
                mode.value,
                target,
                target,
                why_not_ended if mode in (FaultMode.KILL, FaultMode.STOP) else "",
                has_twin=len(workers) > 1,
                program=f"node of {cluster}",
                opt_in=_LIKE_A_KILL if mode is FaultMode.STOP else None,
                probe_hold=_HOLD,
                kind_to_name=TargetType.NODE.value,
            )


def _all_pods(lab: Lab, cluster: str) -> list[Object]:
    pods: list[Object] = []
    for namespace in lab.objects(cluster, "namespaces"):
        pods += lab.objects(cluster, "pods", namespace=namespace["metadata"]["name"])
    return pods
