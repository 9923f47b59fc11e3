"""Decide whether a KIND cluster has recovered from a node restart, or from being frozen.

After a restart the API serves the status that etcd stored before it: nodes Ready, pods Running, Deployments
available. Only timestamps later than the node's start show what runs now.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime

from forge.plan.objects import Object

_ELECTED = ("kube-controller-manager", "kube-scheduler")
_BEHIND_READYZ = ("kube-apiserver", "etcd")


def pending(started: Mapping[str, float], pods: Sequence[Object], leases: Sequence[Object]) -> str:
    """Describe a pod or controller that has not come back after a node restart, or return "".

    The caller must have seen the API server's /readyz succeed.

    Args:
        started: The Unix time of each node's start, by node name.
    """
    leaders = _leaders(started, leases)
    has_one_api_server = [_component(pod) for pod in pods].count("kube-apiserver") == 1
    # A Lease stays if leader election is turned off later, so a ready pod ends the wait for it too.
    probed = {
        _component(pod) for pod in pods if is_ready_since(pod, started.get(pod["spec"].get("nodeName"), 0.0))
    }
    for name, node in leaders.items():
        if not node and name not in probed:
            return f"{name} to take its lease"
    for pod in pods:
        node = pod["spec"].get("nodeName")
        # The kubelet takes 10 to 20 s to probe the control plane's pods, and no Service depends on that. So
        # their own work is taken as proof. Behind a load balancer, /readyz speaks for only one API server.
        is_leader = (_component(pod), node) in leaders.items()
        if is_leader or (has_one_api_server and _component(pod) in _BEHIND_READYZ):
            continue
        boot = started.get(node, 0.0)
        if _is_expected(pod, boot) and not is_ready_since(pod, boot):
            return "pod {namespace}/{name} to become ready".format(**pod["metadata"])
    return ""


def _component(pod: Object) -> str:
    """Return the name of a control plane's static pod, such as `etcd`, or "" for any other pod."""
    metadata = pod["metadata"]
    is_static = "kubernetes.io/config.mirror" in metadata.get("annotations", {})
    return str(metadata.get("labels", {}).get("component", "")) if is_static else ""


def _leaders(started: Mapping[str, float], leases: Sequence[Object]) -> dict[str, str]:
    """Return the node that holds each control-plane leader Lease, or "" if it is stale.

    A component without a Lease is left out, because its leader election is turned off.
    """
    leaders = {}
    for lease in leases:
        metadata, spec = lease["metadata"], lease["spec"]
        if metadata["namespace"] == "kube-system" and metadata["name"] in _ELECTED:
            node = (spec.get("holderIdentity") or "").partition("_")[0]
            is_renewed = seconds(spec.get("renewTime")) >= started.get(node, 0.0)
            leaders[metadata["name"]] = node if is_renewed else ""
    return leaders


def pending_endpoints(pods: Sequence[Object], slices: Sequence[Object]) -> str:
    """Describe a ready pod that its Service still lists as unready or at an old address, or return ""."""
    ready = {pod["metadata"].get("uid"): pod for pod in ready_pods(pods)}
    for endpoint in (endpoint for one in slices for endpoint in one.get("endpoints") or ()):
        if pod := ready.get((endpoint.get("targetRef") or {}).get("uid", "")):
            addresses = {entry["ip"] for entry in pod["status"].get("podIPs", ())}
            if endpoint.get("conditions", {}).get("ready") is False or addresses.isdisjoint(
                endpoint["addresses"]
            ):
                return "pod {namespace}/{name} to rejoin its Service".format(**pod["metadata"])
    return ""


def lapsed_lease(leases: Sequence[Object], now: float) -> str:
    """Describe a kubelet or controller manager whose lease is half expired, or return "" if none is."""
    for lease in leases:
        name = lease["metadata"]["name"]
        is_kubelet = lease["metadata"]["namespace"] == "kube-node-lease"
        if not is_kubelet and name != "kube-controller-manager":
            continue
        age_s = now - seconds(lease["spec"].get("renewTime"))
        if age_s > lease["spec"].get("leaseDurationSeconds", 0) / 2:
            return f"{'node ' if is_kubelet else ''}{name} to renew its lease"
    return ""


def unready_since(objects: Sequence[Object], since: float) -> str:
    """Describe a node or running pod that has become unready since a Unix time, or return ""."""
    for one in objects:
        metadata = one["metadata"]
        is_pod = "namespace" in metadata
        if "deletionTimestamp" in metadata or (is_pod and one["status"].get("phase") != "Running"):
            continue
        ready = ready_condition(one)
        if ready.get("status") != "True" and seconds(ready.get("lastTransitionTime")) >= int(since):
            name = f"pod {metadata['namespace']}/{metadata['name']}" if is_pod else f"node {metadata['name']}"
            return f"{name} to become ready"
    return ""


def last_heartbeat(node: Object) -> float:
    """Return the Unix time at which a node's kubelet last reported its status, or 0."""
    return seconds(ready_condition(node).get("lastHeartbeatTime")) if node.get("status") else 0.0


def ready_pods(pods: Sequence[Object]) -> list[Object]:
    return [pod for pod in _running(pods) if ready_condition(pod).get("status") == "True"]


def stale_leases(
    started: Mapping[str, float], leases: Sequence[Object], pods: Sequence[Object]
) -> Iterator[Object]:
    """Yield the Leases whose holder has died, because its node restarted or its static pod exited.

    Such a Lease was last renewed before that event. A holder's identity is its host name plus a suffix. A
    holder that matches no node or pod is skipped, because it may run outside the cluster.

    Args:
        started: The Unix time of each node's start, by node name.
    """
    boots = {pod["metadata"]["name"]: started.get(pod["spec"].get("nodeName"), 0.0) for pod in pods}
    boots |= started
    exits = {
        (pod["metadata"]["namespace"], pod["metadata"]["name"]): seconds(ended.get("finishedAt"))
        for pod in pods
        for status in pod["status"].get("containerStatuses", ())[:1]
        if (ended := status["state"].get("terminated") or status.get("lastState", {}).get("terminated"))
    }
    for lease in leases:
        holder, namespace = lease["spec"].get("holderIdentity") or "", lease["metadata"]["namespace"]
        names = [name for name in boots if f"{holder}_".startswith((f"{name}_", f"{name}-"))]
        if names and namespace != "kube-node-lease":
            host = max(names, key=len)
            exited = exits.get((namespace, f"{lease['metadata']['name']}-{host}"), 0.0)
            if seconds(lease["spec"].get("renewTime")) < max(boots[host], exited):
                yield lease


def load_balancer_ports(services: Sequence[Object], pods: Sequence[Object]) -> Iterator[tuple[str, int]]:
    """Yield the external IP and first TCP port of each LoadBalancer Service that selects a running pod."""
    for service in services:
        ports = [p["port"] for p in service["spec"].get("ports", ()) if p.get("protocol") == "TCP"]
        ingress = service.get("status", {}).get("loadBalancer", {}).get("ingress", ())
        if ports and ingress and any(_selects(service, pod) for pod in _running(pods)):
            yield from ((entry["ip"], ports[0]) for entry in ingress if "ip" in entry)


def _running(pods: Sequence[Object]) -> Iterator[Object]:
    return (
        p for p in pods if p["status"].get("phase") == "Running" and "deletionTimestamp" not in p["metadata"]
    )


def _is_expected(pod: Object, node_started: float) -> bool:
    """Return whether Forge should wait for a pod to become ready again after its node has restarted.

    Finished and terminating pods are not waited for. Nor is a pod that was already unready before the
    restart, if it is Pending or has crashed again since. A Pending pod that was ready before is waited for,
    because a restarted pod is Pending again while its init containers run.
    """
    phase, ready = pod["status"].get("phase"), ready_condition(pod)
    if phase not in ("Running", "Pending") or "deletionTimestamp" in pod["metadata"]:
        return False
    was_unready = ready.get("status") == "False" and seconds(ready.get("lastTransitionTime")) < int(
        node_started
    )
    if phase == "Pending":
        return bool(node_started and ready) and not was_unready
    exits = (
        status.get(field, {}).get("terminated")
        for status in pod["status"].get("containerStatuses", ())
        for field in ("state", "lastState")
    )
    return not (
        was_unready and any(one and seconds(one.get("startedAt")) >= int(node_started) for one in exits)
    )


def ready_condition(pod: Object) -> Object:
    return next((one for one in pod["status"].get("conditions", ()) if one["type"] == "Ready"), {})


def is_ready_since(pod: Object, node_started: float) -> bool:
    return pod["status"]["phase"] == "Running" and all(
        # The kubelet reports whole seconds.
        status["ready"] and seconds(status["state"].get("running", {}).get("startedAt")) >= int(node_started)
        for status in pod["status"].get("containerStatuses", ())
    )


def _selects(service: Object, pod: Object) -> bool:
    selector, metadata = service["spec"].get("selector"), pod["metadata"]
    if not selector or metadata["namespace"] != service["metadata"]["namespace"]:
        return False
    return bool(selector.items() <= metadata.get("labels", {}).items())


def seconds(timestamp: str | None) -> float:
    return datetime.fromisoformat(timestamp).timestamp() if timestamp else 0.0
