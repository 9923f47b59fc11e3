"""Find a port forward through which a test reaches the very pods that `fault refuse` is aimed at.

A forward enters the pod's network namespace directly, so the node's rules never see its connections.
"""

from collections.abc import Iterator

from forge.app.faults.entrances import OwnConnections
from forge.app.faults.socket_table import Endpoint
from forge.app.faults.view import LabView
from forge.plan.faults.pod_traffic import PodPlace
from forge.plan.faults.records import Fault, FaultMode
from forge.plan.interfaces.kube import Kube
from forge.plan.network.host_ports import forward_binding
from forge.plan.resources import ServiceTarget


def spared_forward(view: LabView, fault: Fault, connections: OwnConnections) -> str:
    """Return a message if this machine has used a forward to the pods of a refusal without peers, or ""."""
    traffic = fault.pod_traffic
    if traffic is None or fault.mode is not FaultMode.REFUSE or traffic.peers:
        return ""
    for (_, port), target in _forwards(view, connections):
        is_used = connections.endpoints is None or any(port == one for _, one in connections.endpoints)
        if target.cluster != fault.target.cluster or not is_used:
            continue
        kube = view.adapters.kube(target.cluster)
        if any(_selects(target, pod, kube) for pod in traffic.pods):
            return (
                f"{fault} spared this machine's port forward to {target}; send the requests through "
                "another workload or a node port, or name the callers that you mean with `peers`"
            )
    return ""


def _forwards(view: LabView, connections: OwnConnections) -> Iterator[tuple[Endpoint, ServiceTarget]]:
    yield from connections.forwards.items()
    for forward in view.lab.load().environment.spec.forwards:
        local = forward_binding(forward, view.state.allocation.ports)
        target = ServiceTarget(forward.cluster, forward.service or forward.name, forward.namespace)
        yield (local.bind, local.host), target


def _selects(target: ServiceTarget, pod: PodPlace, kube: Kube) -> bool:
    if pod.namespace != (target.namespace or kube.namespace):
        return False
    service = kube.get("v1", "Service", pod.namespace, target.service)
    live = kube.get("v1", "Pod", pod.namespace, pod.name)
    if service is None or live is None:
        return False
    selector = service["spec"].get("selector") or {}
    return bool(selector) and selector.items() <= (live["metadata"].get("labels") or {}).items()
