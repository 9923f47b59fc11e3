"""The names that a pod can look up: its own, its cluster's Services and the lab's standalone services."""

from collections.abc import Sequence
from pathlib import Path

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.lb.frontends import SERVICE
from forge.embedded.node.objects import SERVICES, SLICES, ObjectClient, name_of, namespace_of
from forge.embedded.process.hosts import Host, Names, service_names
from forge.embedded.process.lifecycle import record
from praxis_frozen import Frozen


class ClusterNames(Frozen):
    """The DNS names that a cluster's pods can look up.

    Attributes:
        lab_services: The folder in which the lab's supervisor records its processes.
    """

    objects: ObjectClient
    lab_services: Path | None

    def visible_to(self, pod: Host) -> Names:
        records = record.load(self.lab_services) if self.lab_services else []
        outside = service_names(found.status for found in records)
        return pod_names(pod, self.objects.all(SERVICES), self.objects.all(SLICES), outside)


def pod_names(pod: Host, services: Sequence[Json], slices: Sequence[Json], outside: Names) -> Names:
    """Return the addresses of every name that a pod can look up.

    Each Service has every spelling that a real pod's search path accepts. *outside* holds the names of the
    lab's standalone services, and a cluster's name takes precedence over them.
    """
    names = {pod.hostname: (), **outside}
    for (name, namespace), addresses in _addresses(services, slices).items():
        names |= dict.fromkeys(_spellings(name, namespace, pod), addresses)
    for service in services:
        target = service["spec"].get("externalName", "").rstrip(".")
        if target in names:
            names |= dict.fromkeys(_spellings(name_of(service), namespace_of(service), pod), names[target])
    names[pod.hostname] = [pod.address]
    return names


def _spellings(name: str, namespace: str, pod: Host) -> list[str]:
    qualified = [f"{name}.{namespace}{suffix}" for suffix in (".svc.cluster.local", ".svc", "")]
    return [*qualified, name] if namespace == pod.namespace else qualified


def _addresses(services: Sequence[Json], slices: Sequence[Json]) -> dict[tuple[str, str], list[str]]:
    """Return the IP addresses of each Service, by name and namespace.

    That is its cluster IP or, if it is headless, its ready endpoints. A headless Service's ready endpoint
    that has a hostname is also listed as `hostname.service`.
    """
    found = {}
    headless: dict[tuple[str, str], list[str]] = {}
    for service in services:
        cluster_ip = service["spec"].get("clusterIP")
        if cluster_ip == "None":
            headless[name_of(service), namespace_of(service)] = []
        elif cluster_ip:
            found[name_of(service), namespace_of(service)] = [cluster_ip]
    for one in slices:
        name = dig(one, "metadata", "labels", SERVICE)
        if (name, namespace_of(one)) not in headless or one.get("addressType") != "IPv4":
            continue
        for endpoint in one.get("endpoints") or []:
            if dig(endpoint, "conditions", "ready") is False:
                continue
            headless[name, namespace_of(one)] += endpoint["addresses"]
            if endpoint.get("hostname"):
                found[f"{endpoint['hostname']}.{name}", namespace_of(one)] = endpoint["addresses"]
    return found | headless
