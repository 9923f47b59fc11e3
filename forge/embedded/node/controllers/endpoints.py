"""The controller that writes the EndpointSlices and Endpoints of Services.

A Service usually gets one slice. If a named target port has different numbers on different pods, it gets one
slice for each set of numbers.
"""

import hashlib
import json
from collections.abc import Sequence
from dataclasses import dataclass

from forge.embedded.api.machinery.values import Event, Json, dig
from forge.embedded.node import pods
from forge.embedded.node.controllers.base import BaseController
from forge.embedded.node.objects import (
    ENDPOINTS,
    PODS,
    SERVICES,
    SLICES,
    is_terminating,
    name_of,
    namespace_of,
    owner_of,
    owner_reference,
    uid_of,
)

MANAGER = "endpointslice-controller.k8s.io"
SERVICE = "kubernetes.io/service-name"
_MANAGED = "endpointslice.kubernetes.io/managed-by"
_HEADLESS = "service.kubernetes.io/headless"


def slices(service: Json, found: Sequence[Json]) -> list[Json]:
    """Build the EndpointSlices of a Service with a selector. *found* holds the pods in its namespace."""
    chosen = [pod for pod in found if _selects(service, pod)]
    by_ports: dict[str, tuple[list[Json], list[Json]]] = {}
    for pod in chosen:
        ports = _ports(service, pod)
        mark = json.dumps(ports)
        by_ports.setdefault(mark, (ports, []))[1].append(_endpoint(service, pod))
    if not by_ports:
        return [_slice(service, "none", [], [])]
    return [_slice(service, mark, ports, ends) for mark, (ports, ends) in sorted(by_ports.items())]


def _selects(service: Json, pod: Json) -> bool:
    selector = service["spec"].get("selector") or {}
    labels = pod["metadata"].get("labels") or {}
    there = dig(pod, "status", "podIP") and not pods.is_finished(pod)
    return bool(there) and all(labels.get(key) == value for key, value in selector.items())


def _ports(service: Json, pod: Json) -> list[Json]:
    """Return a Service's ports with their target port numbers on *pod*.

    A port is left out if its targetPort is a name that no container of the pod declares.
    """
    resolved = []
    for port in service["spec"].get("ports") or []:
        number = _number(port, pod)
        if number:
            one = {"name": port.get("name") or "", "protocol": port.get("protocol") or "TCP", "port": number}
            if port.get("appProtocol"):
                one["appProtocol"] = port["appProtocol"]
            resolved.append(one)
    return resolved


def _number(port: Json, pod: Json) -> int:
    target = port.get("targetPort") or port["port"]
    if isinstance(target, int):
        return target
    for container in pod["spec"]["containers"]:
        for one in container.get("ports") or []:
            protocol = one.get("protocol") or "TCP"
            if one.get("name") == target and protocol == (port.get("protocol") or "TCP"):
                return int(one["containerPort"])
    return 0


def _endpoint(service: Json, pod: Json) -> Json:
    serving = pods.is_ready(pod)
    terminating = is_terminating(pod)
    ready = (serving and not terminating) or bool(service["spec"].get("publishNotReadyAddresses"))
    target = {"kind": "Pod", "namespace": namespace_of(pod), "name": name_of(pod), "uid": uid_of(pod)}
    endpoint: Json = {
        "addresses": [pod["status"]["podIP"]],
        "conditions": {"ready": ready, "serving": serving, "terminating": terminating},
        "targetRef": target,
    }
    if pod["spec"].get("nodeName"):
        endpoint["nodeName"] = pod["spec"]["nodeName"]
    if pod["spec"].get("hostname"):
        endpoint["hostname"] = pod["spec"]["hostname"]
    return endpoint


def _slice(service: Json, mark: str, ports: list[Json], endpoints: list[Json]) -> Json:
    suffix = hashlib.sha256(f"{uid_of(service)}{mark}".encode()).hexdigest()[:5]
    labels = {**(service["metadata"].get("labels") or {}), SERVICE: name_of(service), _MANAGED: MANAGER}
    if service["spec"].get("clusterIP") == "None":
        labels[_HEADLESS] = ""
    return {
        "kind": "EndpointSlice",
        "apiVersion": "discovery.k8s.io/v1",
        "metadata": {
            "name": f"{name_of(service)}-{suffix}",
            "namespace": namespace_of(service),
            "labels": labels,
            "ownerReferences": [owner_reference(service)],
        },
        "addressType": "IPv4",
        "endpoints": sorted(endpoints, key=lambda e: str(e["addresses"])),
        "ports": ports,
    }


def endpoints(service: Json, result: Sequence[Json]) -> Json:
    """Build the legacy Endpoints object from a Service's slices."""
    subsets = [_subset(one) for one in result if one["endpoints"] and one["ports"]]
    return {
        "kind": "Endpoints",
        "apiVersion": "v1",
        "metadata": {
            "name": name_of(service),
            "namespace": namespace_of(service),
            "labels": dict(service["metadata"].get("labels") or {}),
            "ownerReferences": [owner_reference(service)],
        },
        "subsets": subsets,
    }


def _subset(one: Json) -> Json:
    subset: Json = {}
    for end in one["endpoints"]:
        if end["conditions"]["terminating"]:
            continue
        kind = "addresses" if end["conditions"]["ready"] else "notReadyAddresses"
        address = {"ip": end["addresses"][0], "targetRef": end["targetRef"]}
        address |= {key: end[key] for key in ("nodeName", "hostname") if key in end}
        subset.setdefault(kind, []).append(address)
    ports = [{k: v for k, v in port.items() if v} for port in one["ports"]]
    return subset | {"ports": ports} if subset else {}


@dataclass(slots=True)
class EndpointSliceController(BaseController):
    """Keep EndpointSlices and Endpoints in sync with Services and pods."""

    name: str = "endpointslice-controller"

    def wants(self, event: Event) -> bool:
        return event.record.key.resource in (PODS, SERVICES, SLICES)

    def step(self) -> float | None:
        by_namespace: dict[str, list[Json]] = {}
        for pod in self.objects.all(PODS):
            by_namespace.setdefault(namespace_of(pod), []).append(pod)
        wanted: dict[tuple[str, str], Json] = {}
        legacy: dict[tuple[str, str], Json] = {}
        terminating: set[tuple[str, str]] = set()
        for service in self.objects.all(SERVICES):
            if service["spec"].get("selector") and service["spec"].get("type") != "ExternalName":
                result = slices(service, by_namespace.get(namespace_of(service), []))
                wanted |= {(namespace_of(one), name_of(one)): one for one in result}
                legacy[namespace_of(service), name_of(service)] = endpoints(service, result)
                if is_terminating(service):
                    terminating |= {(namespace_of(one), name_of(one)) for one in (service, *result)}
        self._sync_slices(wanted, terminating)
        self._sync_endpoints(legacy, terminating)
        return None

    def _sync_endpoints(self, legacy: dict[tuple[str, str], Json], terminating: set[tuple[str, str]]) -> None:
        """Create or update Endpoints. The garbage collector removes those of deleted Services."""
        for (namespace, name), one in legacy.items():
            one["subsets"] = [subset for subset in one["subsets"] if subset]
            current = self.objects.get(ENDPOINTS, name, namespace)
            if current is None:
                if (namespace, name) not in terminating:
                    self.objects.create(ENDPOINTS, one, namespace)
            elif (current.get("subsets") or []) != one["subsets"]:
                self.objects.patch(ENDPOINTS, current, {"subsets": one["subsets"]})

    def _sync_slices(self, wanted: dict[tuple[str, str], Json], terminating: set[tuple[str, str]]) -> None:
        """Create, update and delete EndpointSlices to match *wanted*, which is keyed by namespace and name.

        Only slices that this controller manages are deleted. Slices of a terminating Service are not
        recreated, because foreground deletion would wait for them forever.
        """
        for current in self.objects.all(SLICES):
            one = wanted.pop((namespace_of(current), name_of(current)), None)
            if one is not None:
                self._update_slice(current, one)
            elif (current["metadata"].get("labels") or {}).get(_MANAGED) == MANAGER and owner_of(current):
                self.objects.delete(SLICES, current)
        for key, one in wanted.items():
            if key not in terminating:
                self.objects.create(SLICES, one, namespace_of(one))

    def _update_slice(self, current: Json, one: Json) -> None:
        meta = {key: one["metadata"][key] for key in ("labels", "ownerReferences")}
        parts = {key: one[key] for key in ("endpoints", "ports")}
        same = all((current.get(key) or []) == value for key, value in parts.items())
        if not same or any(current["metadata"].get(key) != value for key, value in meta.items()):
            self.objects.patch(SLICES, current, {**parts, "metadata": meta})
