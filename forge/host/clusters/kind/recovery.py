"""Decide whether a KIND cluster has recovered from a node restart.

After a restart the API serves the status that etcd stored before it: nodes Ready, pods Running, Deployments
available. Only timestamps later than the node's start show what runs now.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime

from forge.plan.objects import Object


def pending(started: Mapping[str, float], pods: Sequence[Object], lease: Object | None) -> str:
    """Name what has not come back yet; empty when everything has.

    started: node name -> Unix time of its start. lease: the controller manager's, if it has one.
    """
    for pod in _running(pods):
        if not _is_ready_since(pod, started.get(pod["spec"].get("nodeName"), 0.0)):
            return "pod {namespace}/{name} to become ready".format(**pod["metadata"])
    spec = (lease or {}).get("spec") or {}
    holder = str(spec.get("holderIdentity")).partition("_")[0]
    if holder in started and _seconds(spec.get("renewTime")) < started[holder]:
        return "the controller manager to take its lease"
    return ""


def load_balancer_ports(services: Sequence[Object], pods: Sequence[Object]) -> Iterator[tuple[str, int]]:
    """Yield the address and first TCP port of each LoadBalancer Service that has a pod behind it."""
    for service in services:
        ports = [p["port"] for p in service["spec"].get("ports", ()) if p.get("protocol") == "TCP"]
        ingress = service.get("status", {}).get("loadBalancer", {}).get("ingress", ())
        if ports and ingress and any(_selects(service, pod) for pod in _running(pods)):
            yield from ((entry["ip"], ports[0]) for entry in ingress if "ip" in entry)


def _running(pods: Sequence[Object]) -> Iterator[Object]:
    return (
        p for p in pods if p["status"].get("phase") == "Running" and "deletionTimestamp" not in p["metadata"]
    )


def _is_ready_since(pod: Object, node_started: float) -> bool:
    return all(
        # The kubelet reports whole seconds.
        status["ready"] and _seconds(status["state"].get("running", {}).get("startedAt")) >= int(node_started)
        for status in pod["status"].get("containerStatuses", ())
    )


def _selects(service: Object, pod: Object) -> bool:
    selector, metadata = service["spec"].get("selector"), pod["metadata"]
    if not selector or metadata["namespace"] != service["metadata"]["namespace"]:
        return False
    return bool(selector.items() <= metadata.get("labels", {}).items())


def _seconds(timestamp: str | None) -> float:
    return datetime.fromisoformat(timestamp).timestamp() if timestamp else 0.0
