"""Inject, check and end `partition`, `loss` and `refuse` between the pods of one kind cluster."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import product

from forge.app.adapters import namespaces
from forge.app.faults import workloads
from forge.app.faults.kind import FaultRequest, Injection, RestoreContext
from forge.app.faults.network import refused
from forge.app.faults.targets import FaultContext, find_workload, not_running, parse_target, rejection
from forge.app.faults.view import LabView
from forge.app.lab import now
from forge.errors import ForgeError, OperationFailed
from forge.plan.faults.pod_traffic import (
    API_SERVER,
    PodPlace,
    PodTraffic,
    chain_name,
    pod_change,
    why_unsupported_proxy,
)
from forge.plan.faults.records import HOST, Direction, Fault, FaultMode, FaultTarget, TargetType, parse
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.pod_network import NodeRoutes, PodNetwork
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object
from forge.plan.resources import Driver
from forge.plan.values import Key
from forge.threads import IMPORT_LOCK


def injection(
    context: FaultContext, request: FaultRequest, name: str, how: FaultMode, loss: float
) -> Injection:
    """Validate a fault between pods, and return it with the action that applies its rules.

    This finds the pods of the target and its peers, and checks that their nodes support the rules. It changes
    nothing.
    """
    target, workload = _located(context, parse_target(name))
    kube = context.adapters.kube(target.cluster)
    network = network_of(context.adapters, target.cluster, f"cannot inject `fault {how}` into {target}")
    only_pod = ""
    if request.pod:
        only_pod = workloads.choose_pod(str(target), workloads.running_pods(workload, kube), request.pod)
    pods = _places(how, str(target), with_addresses(workloads.pods_of(workload, kube), only_pod))

    refuses = how is FaultMode.REFUSE
    peers = []
    peer_pods: list[PodPlace] = []
    for text in request.traffic.peers:
        if text == _api_server(target) and not refuses:
            peers.append(text)
            continue
        if text in (HOST.name, str(HOST)) and refuses:
            peers.append(HOST.name)
            continue
        peer, peer_workload = _located(context, _peer_in_cluster(how, text, target))
        peers.append(str(peer))
        peer_pods += _places(how, str(peer), with_addresses(workloads.pods_of(peer_workload, kube)))
    if peers and {_api_server(target), HOST.name}.isdisjoint(peers) and len({*pods, *peer_pods}) == 1:
        raise refused(how, f"the pod {pods[0].name} is on both sides, and no other pod is")

    fault_name = _fault_name(how, request.traffic.direction, target, only_pod, sorted(set(peers)))
    api_endpoints = tuple(_api_endpoints(kube)) if _api_server(target) in peers else ()
    traffic = PodTraffic(
        str(target),
        tuple(sorted(set(peers))),
        request.traffic.direction.value,
        loss,
        chain_name(context.state.owner.environment_id, fault_name),
        tuple(pods),
        tuple(dict.fromkeys(peer_pods)),
        api_endpoints,
        api_nodes=tuple(_api_nodes(kube, api_endpoints)) if api_endpoints else (),
        refuses=refuses,
        pod_subnets=tuple(_pod_subnets(kube)) if HOST.name in peers else (),
    )
    runs = network.node_runs()
    traffic = replace(traffic, node_runs=tuple((node, runs.get(node, "")) for node in traffic.nodes))
    nodes = network.inspect(traffic)
    for node in nodes.values():
        if node.problem:
            raise refused(how, node.problem)
    fault = Fault(fault_name, how, now(), pod=only_pod, pod_traffic=traffic)
    return fault, partial(_apply, context, network, nodes, is_repeat=context.has_fault(fault_name))


def _apply(
    context: FaultContext,
    network: PodNetwork,
    nodes: Mapping[str, NodeRoutes],
    fault: Fault,
    *,
    is_repeat: bool,
) -> None:
    traffic = _traffic_of(fault)
    callers = _possible_callers(context, fault) if traffic.refuses else ()
    unreached = network.apply(traffic, nodes, callers)
    # The pods may have moved since the fault was first injected, so its rules are removed from the other
    # nodes.
    if is_repeat:
        network.remove(traffic, keep_on=nodes)
    if unreached:
        names = ", ".join(sorted(f"{pod.name} on {pod.node}" for pod in unreached))
        raise OperationFailed(
            "FG0829",
            f"cannot reset the connections to {traffic.target}",
            why=f"no reset has reached the pod {names}, which would notice nothing while idle",
            hint="restore any fault that cuts off or pauses that pod or its node, or name others with --peer",
        )


def _possible_callers(context: FaultContext, fault: Fault) -> Sequence[PodPlace]:
    """Return the possible client pods of a `refuse` fault: those of its peers, or else all pods."""
    traffic = _traffic_of(fault)
    if traffic.peers:
        return traffic.peer_pods
    cluster = fault.target.cluster
    pods: list[Object] = []
    for namespace in namespaces(context.adapters, context.state, cluster):
        pods += context.adapters.kube(cluster).select("pods", namespace)
    return [place_of(pod) for pod in with_addresses(pods) if not pod["spec"].get("hostNetwork")]


def apply_again(context: FaultContext, fault: Fault) -> None:
    """Reapply a pod network fault's recorded firewall rules, after a nested `with` block changed them."""
    network = context.adapters.clusters.pod_network(fault.target.cluster)
    _apply(context, network, network.inspect(_traffic_of(fault)), fault, is_repeat=True)


def _traffic_of(fault: Fault) -> PodTraffic:
    if fault.pod_traffic is None:
        raise TypeError(f"{fault} is not a fault between pods")
    return fault.pod_traffic


def _located(context: FaultContext, target: FaultTarget) -> tuple[FaultTarget, Object]:
    """Return the fault target with its namespace filled in, and its live Kubernetes object."""
    workload = find_workload(context, target)
    return replace(target, namespace=workload["metadata"]["namespace"]), workload


def _api_server(target: FaultTarget) -> str:
    return f"{target.cluster}/{API_SERVER}"


def _peer_in_cluster(how: FaultMode, text: str, target: FaultTarget) -> FaultTarget:
    is_workload = text.count("/") >= 2 and parse_target(text).type is TargetType.WORKLOAD
    if not is_workload or parse_target(text).cluster != target.cluster:
        other = HOST.name if how is FaultMode.REFUSE else _api_server(target)
        hint = f"name {target.cluster}/KIND/NAME or {other}, or leave --peer out to cut off all"
        raise refused(how, f"the peer {text} is not a workload or pod of the cluster {target.cluster}", hint)
    return parse_target(text)


def network_of(adapters: LabAdapters, cluster: str, what: str) -> PodNetwork:
    """Return the pod network of a cluster.

    Raises UsageError FG0783, with the summary *what*, if the cluster does not support faults between pods.
    """
    with IMPORT_LOCK:
        import yaml

    clusters = adapters.clusters
    if clusters.driver(cluster) is Driver.EMBEDDED:
        why = f"{cluster} is an embedded cluster, whose pods have no network of their own"
        raise rejection(what, why, f"use --runtime docker, or name the whole cluster {cluster}")
    try:
        network = clusters.pod_network(cluster)
    except ForgeError as error:
        why = f"Forge cannot reach the nodes of the cluster {cluster}: {error.why or error.what}"
        raise rejection(what, why) from None
    stored = adapters.kube(cluster).get("v1", "ConfigMap", "kube-system", "kube-proxy")
    text = ((stored or {}).get("data") or {}).get("config.conf")
    if reason := why_unsupported_proxy(yaml.safe_load(text) if text else None):
        raise rejection(what, f"in the cluster {cluster}, {reason}")
    return network


def with_addresses(pods: Sequence[Object], only_pod: str = "") -> list[Object]:
    """Return the pods that can send packets: those with an IP address, even if starting or terminating.

    With *only_pod*, only the pod of that name is considered.
    """
    found = []
    for pod in pods:
        status = pod.get("status") or {}
        is_live = bool(status.get("podIP")) and status.get("phase") in ("Pending", "Running")
        if is_live and only_pod in ("", pod["metadata"]["name"]):
            found.append(pod)
    return found


def _places(how: FaultMode, name: str, pods: Sequence[Object]) -> list[PodPlace]:
    if not pods:
        raise not_running(name, "none of its pods is running")
    for pod in pods:
        if pod["spec"].get("hostNetwork"):
            why = f"the pod {pod['metadata']['name']} has `hostNetwork`, so its packets look like its node's"
            raise refused(how, why)
    return [place_of(pod) for pod in pods]


def place_of(pod: Object) -> PodPlace:
    meta, status = pod["metadata"], pod["status"]
    addresses = [one["ip"] for one in status.get("podIPs") or ()] or [status["podIP"]]
    return PodPlace(meta["namespace"], meta["name"], meta["uid"], pod["spec"]["nodeName"], tuple(addresses))


def _api_endpoints(kube: Kube) -> Iterator[tuple[str, int]]:
    """Yield the (address, port) endpoints behind the `kubernetes` Service, which is the API server.

    A node translates the destination of a pod's API calls to these endpoints.
    """
    selector = "kubernetes.io/service-name=kubernetes"
    for group in kube.find("endpointslices.discovery.k8s.io", "default", selector=selector):
        for endpoint in group.get("endpoints") or ():
            yield from product(endpoint["addresses"], (port["port"] for port in group["ports"]))


def _api_nodes(kube: Kube, endpoints: Sequence[tuple[str, int]]) -> Iterator[tuple[str, str]]:
    """Yield the name and each address of the nodes on which these endpoints of the API server lie."""
    for node in kube.find("nodes", None):
        addresses = [one["address"] for one in node["status"]["addresses"] if one["type"] == "InternalIP"]
        if any(address in addresses for address, _ in endpoints):
            yield from product([node["metadata"]["name"]], addresses)


def _pod_subnets(kube: Kube) -> Iterator[str]:
    for node in kube.find("nodes", None):
        yield from node["spec"].get("podCIDRs") or ()


def _fault_name(how: FaultMode, way: Direction, target: FaultTarget, pod: str, peers: Sequence[str]) -> str:
    mode = how.value if way is Direction.BOTH else f"{how}-{way}"
    subject = f"{target}/{pod}" if pod else str(target)
    return ":".join(filter(None, (mode, subject, ",".join(peers))))


def restore(fault: Fault, context: RestoreContext) -> None:
    """Remove the fault's firewall rules, and remove the fault from the state.

    Unless other faults remain, then wait until the workloads on both sides are available again. A refusal
    does not wait, because whether its callers recover is what it tests.
    """
    traffic = _traffic_of(fault)
    network = context.applying.clusters.pod_network(fault.target.cluster)
    network.remove(traffic)
    context.journal.remove_fault(fault)
    # A replica may stay unready until the last fault has ended, or until its node is back.
    has_lost_a_node = not network.node_runs().keys() >= set(traffic.nodes)
    if context.faults_remain or traffic.refuses or has_lost_a_node:
        return
    for name in dict.fromkeys((traffic.target, *traffic.peer_workloads)):
        workloads.await_available(parse(name), context.applying)


def lapse(fault: Fault, lab: LabView) -> str:
    """Return why a fault between pods is no longer in effect, or "" if it still is.

    Its firewall rules stop working when a node restarts, when the pods change, or when someone removes the
    rules. A reason is also returned if the cluster is stopped or cannot be checked.
    """
    traffic = _traffic_of(fault)
    cluster = fault.target.cluster
    if lab.state.resources[Key("cluster", cluster)].stopped:
        return f"the cluster {cluster} is stopped"
    try:
        network = lab.adapters.clusters.pod_network(cluster)
        for node, run in traffic.node_runs:
            if network.node_runs().get(node) != run:
                return f"the node {node} has restarted or stopped"
        kube = lab.adapters.kube(cluster)
        change = pod_change(traffic.pods, _present_pods(kube, [traffic.target], fault.pod))
        change = change or pod_change(traffic.peer_pods, _present_pods(kube, traffic.peer_workloads))
        if not change and network.dropped_packets(traffic) is None:
            return "its iptables rules were removed"
    # `status` calls this function, and must still print its report when the cluster does not answer.
    except ForgeError as error:
        return f"it cannot be checked: {error.why or error.what}"
    return change


def _present_pods(kube: Kube, names: Sequence[str], only_pod: str = "") -> list[PodPlace]:
    places: list[PodPlace] = []
    for target in map(parse, names):
        workload = kube.get(target.api_version, target.kind, target.namespace or "", target.name)
        if workload is not None:
            places += map(place_of, with_addresses(workloads.pods_of(workload, kube), only_pod))
    return places


def missing_evidence(fault: Fault, lab: LabView) -> str:
    """Return an explanation if a fault between pods has dropped no packet, and otherwise ""."""
    if lab.adapters.clusters.pod_network(fault.target.cluster).dropped_packets(_traffic_of(fault)) != 0:
        return ""
    effect = "reset and refused no connection" if fault.mode is FaultMode.REFUSE else "dropped no packet"
    return f"it {effect}; probes, `kubectl exec` and port forwards bypass a fault between pods"
