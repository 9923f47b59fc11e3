"""Find the ready pods behind a port of a Service."""

from collections.abc import Sequence
from ipaddress import ip_address
from urllib.parse import urlsplit

from forge.errors import OperationFailed
from forge.host.kube.session import ApiSession
from forge.plan.objects import Object
from forge.plan.resources import ServiceTarget
from praxis_frozen import Frozen


class Endpoint(Frozen):
    """The address and port of one ready pod behind a Service.

    `port` is the port number in the pod, even if the Service's targetPort is a name.
    """

    namespace: str
    pod: str
    address: str
    port: int


def find_endpoints(session: ApiSession, target: ServiceTarget) -> list[Endpoint]:
    """Return the ready pods behind the target's Service port.

    Raises OperationFailed: FG0872 if the Service or its port is missing, or an error of the API.
    """
    namespace = target.namespace or session.namespace
    name = f"{namespace}/{target.service}"
    path = f"/api/v1/namespaces/{namespace}/services/{target.service}"
    service = session.request("GET", path, f"read Service {name}")
    if service is None:
        raise _unusable(target, f"the cluster has no Service {name}")
    port = port_name(service, target)
    slices = session.list(
        f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices",
        f"list the EndpointSlices of Service {name}",
        label_selector=f"kubernetes.io/service-name={target.service}",
    )
    return ready_endpoints(slices, port)


def port_name(service: Object, target: ServiceTarget) -> str:
    """Return the name of the Service's TCP port that *target* selects, or "" if that port has no name.

    EndpointSlices identify ports by this name. Raises OperationFailed FG0872 unless exactly one port matches,
    and for an ExternalName Service.
    """
    if service["spec"].get("type") == "ExternalName":
        raise _unusable(target, "an ExternalName Service has no pods")
    ports = [port for port in service["spec"].get("ports") or () if port.get("protocol", "TCP") == "TCP"]
    matching = [port for port in ports if target.port in (None, port["port"], port.get("name"))]
    if len(matching) == 1:
        return str(matching[0].get("name") or "")
    known = ", ".join(f"{p['port']} ({p['name']})" if p.get("name") else str(p["port"]) for p in ports)
    problem = "`port` must choose a port" if matching else "it has no such port"
    raise _unusable(target, f"{problem}; its TCP ports: {known or 'none'}")


def ready_endpoints(slices: Sequence[Object], name: str) -> list[Endpoint]:
    """Return the ready pods that a Service's EndpointSlices list for the port called *name*.

    Endpoints that are not pods are left out.
    """
    found = []
    for endpoint_slice in slices:
        for number in _port_numbers(endpoint_slice, name):
            for endpoint in endpoint_slice.get("endpoints") or ():
                conditions = endpoint.get("conditions") or {}
                target = endpoint.get("targetRef") or {}
                is_ready = conditions.get("ready") is not False  # Kubernetes reads "unknown" as ready
                if is_ready and target.get("kind") == "Pod":
                    namespace = endpoint_slice["metadata"]["namespace"]
                    found.append(Endpoint(namespace, target["name"], endpoint["addresses"][0], number))
    return found


def is_embedded(endpoint: Endpoint, server: str) -> bool:
    """Whether a pod is a process of this machine, judged by its loopback address.

    Real Kubernetes gives no pod such an address. The API *server* must be on loopback too, so that a remote
    cluster cannot lead a forward to a local port.
    """
    hosts = (endpoint.address, urlsplit(server).hostname or "")
    try:
        return all(ip_address(host).is_loopback for host in hosts)
    except ValueError:
        return False


def _port_numbers(endpoint_slice: Object, name: str) -> list[int]:
    numbers = []
    for port in endpoint_slice.get("ports") or ():
        if (port.get("name") or "") == name and port.get("port"):
            numbers.append(port["port"])
    return numbers


def _unusable(target: ServiceTarget, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0872",
        f"cannot forward to {target}",
        why=why,
        hint="correct the forward, or add a `wait` step for a Service that a controller creates",
    )
