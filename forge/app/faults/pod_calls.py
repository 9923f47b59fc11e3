"""Observe who calls the workloads of a kind cluster."""

from collections.abc import Collection, Mapping, Sequence

from forge.app.faults.pod_network import place_of, with_addresses
from forge.errors import ForgeError
from forge.plan.faults import pod_calls
from forge.plan.faults.calls import CallLog, CallSnapshot, Sighting
from forge.plan.faults.pod_calls import Endpoint
from forge.plan.faults.pod_traffic import PodPlace
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.pod_network import PodSockets
from forge.plan.network import sockets
from forge.plan.network.sockets import TcpSocket
from forge.plan.objects import Object
from forge.stack.pods.pod_containers import SYSTEM_NAMESPACES


class PodCallWatch:
    """A `CallWatch` of one cluster's pods. Those of Kubernetes itself can only be callers.

    The calls of a Job's pods are left out, because these may be gone by the time that a fault names them.

    Args:
        namespaces: The namespaces that Forge may read, where "" stands for all.
    """

    def __init__(self, cluster: str, kube: Kube, namespaces: Sequence[str], reader: PodSockets) -> None:
        self._cluster = cluster
        self._kube = kube
        self._namespaces = namespaces
        self._reader = reader
        self._log = CallLog()
        self._counter = pod_calls.ConnectionCounter()
        self._owners: dict[str, str] = {}
        self._services: Mapping[Endpoint, Collection[Endpoint]] = {}
        self._services_read_for: object = None
        self._closed_earlier: set[TcpSocket] | None = None
        self._jobs: set[str] = set()
        self.read()

    def read(self) -> CallSnapshot:
        try:
            watched, unobserved = self._find_pods()
        except ForgeError as error:
            return self._log.add([], {}, {self._cluster: error.why or error.what})
        tables = self._reader.read(watched.keys())
        # A connection that closed before the watch began, as during the start-up, is no call.
        if self._closed_earlier is None:
            self._closed_earlier = set()
            for table in tables.values():
                self._closed_earlier.update(one for one in table if one.state == sockets.TIME_WAIT)
        sightings: list[tuple[Endpoint, Sighting]] = []
        listening: dict[str, frozenset[int]] = {}
        for pod, target in watched.items():
            if pod not in tables:
                unobserved[target] = (
                    f"the sockets of its pod {pod.name} cannot be read on the node {pod.node}"
                )
                continue
            table = [one for one in tables[pod] if one not in self._closed_earlier]
            sightings += pod_calls.sightings(target, table, self._owners, self._services)
            listening[target] = listening.get(target, frozenset()) | sockets.listening_ports(table)
        counted = [one for one in self._counter.count(sightings) if one.call.caller not in self._jobs]
        return self._log.add(counted, listening, unobserved)

    def _find_pods(self) -> tuple[dict[PodPlace, str], dict[str, str]]:
        """Return the target of each pod to watch, and why other targets cannot be watched."""
        pods = self._list("pods")
        watched = {}
        unobserved = {}
        for pod in pods:
            target = pod_calls.target_of(self._cluster, pod)
            if any(owner["kind"] == "Job" for owner in pod["metadata"].get("ownerReferences") or ()):
                self._jobs.add(target)
            is_users = pod["metadata"]["namespace"] not in SYSTEM_NAMESPACES
            if pod["spec"].get("hostNetwork"):
                why = "it has `hostNetwork`, so its packets look like its node's"
            elif not with_addresses([pod]):
                why = "it is not running"
            else:
                why = ""
                self._owners |= dict.fromkeys(place_of(pod).addresses, target)
            if is_users and why:
                unobserved[target] = why
            elif is_users:
                watched[place_of(pod)] = target
        self._follow_services(pods)
        return watched, {target: why for target, why in unobserved.items() if target not in watched.values()}

    def _follow_services(self, pods: Collection[Object]) -> None:
        """Read the Services and their endpoints again if a pod has changed since they were last read."""
        versions = {pod["metadata"]["resourceVersion"] for pod in pods}
        if versions != self._services_read_for:
            slices = self._list("endpointslices.discovery.k8s.io")
            self._services = pod_calls.service_endpoints(self._list("services"), slices)
            self._services_read_for = versions

    def _list(self, resource: str) -> list[Object]:
        found: list[Object] = []
        for namespace in self._namespaces:
            found += self._kube.select(resource, namespace)
        return found
