"""Work out who calls whom in a cluster from the socket tables of its pods. No I/O.

An open connection is found in the callee's table. A closed one stays for a minute in the table of the side
that closed first. If that is the caller, its table may name a Service instead of a pod.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import product

from forge.plan.faults.calls import HOST, Call, Sighting
from forge.plan.faults.records import KINDS, POD, FaultTarget, TargetType
from forge.plan.network import sockets
from forge.plan.network.sockets import TcpSocket
from forge.plan.objects import Object

type Endpoint = tuple[str, int]


def target_of(cluster: str, pod: Object) -> str:
    """Return the fault target that stands for a pod: its workload, or the pod if no fault takes that kind."""
    meta = pod["metadata"]
    kind, name = POD, meta["name"]
    for owner in meta.get("ownerReferences") or ():
        if owner.get("controller") and owner["apiVersion"] == "apps/v1" and owner["kind"] in KINDS:
            kind, name = owner["kind"], owner["name"]
    template = (meta.get("labels") or {}).get("pod-template-hash")
    # A Deployment names each of its ReplicaSets after itself and this hash.
    if kind == "ReplicaSet" and template and name.endswith(f"-{template}"):
        kind, name = "Deployment", name.removesuffix(f"-{template}")
    return str(FaultTarget(TargetType.WORKLOAD, name, cluster, kind, meta["namespace"]))


def service_endpoints(services: Iterable[Object], slices: Iterable[Object]) -> dict[Endpoint, set[Endpoint]]:
    """Return the addresses and ports of the pods behind each cluster IP and port of these Services."""
    behind: dict[tuple[str, str, str], set[Endpoint]] = {}
    for group in slices:
        meta = group["metadata"]
        service = (meta.get("labels") or {}).get("kubernetes.io/service-name", "")
        for port, endpoint in product(group.get("ports") or (), group.get("endpoints") or ()):
            found = behind.setdefault((meta["namespace"], service, port.get("name") or ""), set())
            found.update((address, port.get("port") or 0) for address in endpoint["addresses"])
    endpoints: dict[Endpoint, set[Endpoint]] = {}
    for one in services:
        meta, spec = one["metadata"], one["spec"]
        for address, port in product(spec.get("clusterIPs") or (), spec.get("ports") or ()):
            if port.get("protocol", "TCP") == "TCP":
                key = (meta["namespace"], meta["name"], port.get("name") or "")
                endpoints[address, port["port"]] = behind.get(key, set())
    return endpoints


def sightings(
    target: str,
    table: Collection[TcpSocket],
    owners: Mapping[str, str],
    services: Mapping[Endpoint, Collection[Endpoint]],
) -> Iterator[tuple[Endpoint, Sighting]]:
    """Yield the calls that the socket table of one of *target*'s pods shows, each with the caller's end.

    Args:
        owners: The target of each pod address. Any other caller counts as this machine.
        services: The result of `service_endpoints`.
    """
    for one in sockets.inbound(table):
        call = Call(owners.get(one.remote_address, HOST), target, one.port)
        source = (one.remote_address, one.remote_port)
        if one.state == sockets.ESTABLISHED:
            yield source, Sighting(call, open_port=one.remote_port)
        elif call.caller != HOST:
            yield source, Sighting(call)
    listening = sockets.listening_ports(table)
    for one in table:
        if one.state != sockets.TIME_WAIT or one.port in listening:
            continue
        remote = (one.remote_address, one.remote_port)
        for address, port in services.get(remote, [remote]):
            if address in owners and address != one.address:
                yield (one.address, one.port), Sighting(Call(target, owners[address], port))


class ConnectionCounter:
    """Counts each connection once, although it shows in several looks, and in the tables of both its ends."""

    def __init__(self) -> None:
        self._last: set[tuple[Endpoint, Call]] = set()
        self._known: set[tuple[Endpoint, Call]] = set()

    def count(self, look: Iterable[tuple[Endpoint, Sighting]]) -> list[Sighting]:
        """Return the sightings of one look, with a count of 1 for each connection that is new."""
        present = set()
        counted = []
        for source, sighting in look:
            new = int((source, sighting.call) not in self._known)
            present.add((source, sighting.call))
            self._known.add((source, sighting.call))
            counted.append(replace(sighting, new_packets=new, new_connections=new))
        # A closing connection can be missing from one look, before it shows as closed.
        self._known = present | self._last
        self._last = present
        return counted
