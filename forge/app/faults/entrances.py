"""Find out whether this machine's own connections lead into a service or a cluster of the lab.

Only a fault with the peer `host` affects such connections.

The kernel's socket table shows it for any client. A closed connection stays there for a minute.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import field
from ipaddress import ip_address

from forge.app.faults.socket_table import Endpoint
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.network.host_ports import ALL_ADDRESSES, forward_binding, port_bindings
from forge.plan.network.listeners import Listener
from forge.plan.resources import ServiceTarget
from forge.plan.values import Key
from forge.spec.model import EnvironmentSpec
from forge.state.model import State
from praxis_frozen import Frozen

type _Entrance = Callable[[Endpoint], bool]
_NODE_PORTS = range(30_000, 32_768)


class OwnConnections(Frozen):
    """The network connections that programs on this machine have had during a fault.

    Attributes:
        endpoints: The (address, port) of both ends of each connection, or None if they cannot be read.
        forwards: For each local address and port that `Lab.forward` has opened, the Service behind it.
    """

    endpoints: Collection[Endpoint] | None
    forwards: Mapping[Endpoint, ServiceTarget] = field(default_factory=dict)


def reaches(
    connections: OwnConnections,
    target: Key,
    spec: EnvironmentSpec,
    state: State,
    adapters: LabAdapters,
    listeners: Collection[Listener] = (),
) -> bool:
    """Whether any of this machine's connections leads to the target service or cluster.

    If the connections are unknown, return whether the target has any address that this machine could connect
    to. *listeners* are the service's listening sockets, where the runtime knows them.
    """
    if target.kind == "service":
        entrances = list(_service_entrances(target.name, spec, state))
        for listener in listeners:
            entrances += [_listening_at(*listener.address), _listening_at(*listener.entrance)]
    else:
        entrances = list(_cluster_entrances(target.name, spec, state, adapters))
        for local, service in connections.forwards.items():
            if service.cluster == target.name:
                entrances.append(_listening_at(*local))
    if connections.endpoints is None:
        return bool(entrances)
    return any(any(map(entrance, connections.endpoints)) for entrance in entrances)


def reaches_through_relay(
    connections: OwnConnections,
    name: str,
    spec: EnvironmentSpec,
    state: State,
    listeners: Collection[Listener],
) -> bool:
    """Whether any of this machine's connections goes to a port that Forge relays to the named service.

    That is a published port, or a localhost port that the embedded runtime has borrowed for the service.
    Unlike the service's own address, such a port is used neither by other services nor by health checks.
    """
    entrances = [_listening_at(*one.entrance) for one in listeners if one.entrance != one.address]
    for service in spec.services:
        if service.name == name:
            for published in port_bindings(service, state.allocation.ports):
                bind = "127.0.0.1" if published.bind == ALL_ADDRESSES else published.bind
                entrances.append(_listening_at(bind, published.host))
    return any(any(map(entrance, connections.endpoints or ())) for entrance in entrances)


def _listening_at(bind: str, port: int) -> _Entrance:
    return lambda endpoint: endpoint[1] == port and bind in (endpoint[0], ALL_ADDRESSES, "::")


def _service_entrances(name: str, spec: EnvironmentSpec, state: State) -> Iterator[_Entrance]:
    for service in spec.services:
        if service.name != name:
            continue
        own_ports = [port.container for port in service.ports]
        for published in port_bindings(service, state.allocation.ports):
            yield _listening_at(published.bind, published.host)
        if service.health_check and service.health_check.port:
            own_ports.append(service.health_check.port)
        for port in own_ports:
            yield _listening_at(state.allocation.addresses.get(name, ""), port)


def _cluster_entrances(
    name: str, spec: EnvironmentSpec, state: State, adapters: LabAdapters
) -> Iterator[_Entrance]:
    for forward in spec.forwards:
        if forward.cluster == name:
            local = forward_binding(forward, state.allocation.ports)
            yield _listening_at(local.bind, local.host)
    for cluster in spec.clusters:
        if cluster.name == name:
            for port in cluster.ports:
                yield _listening_at(port.bind_address or ALL_ADDRESSES, port.host)
    ranges = [pool.split("-") for pool in state.allocation.pool_of(name)]
    yield lambda endpoint: any(_is_between(endpoint[0], first, last) for first, last in ranges)
    addresses = adapters.clusters.addresses(name)
    if addresses is not None:
        nodes = addresses.node_addresses
        yield lambda endpoint: endpoint[0] in nodes and endpoint[1] in _NODE_PORTS


def _is_between(address: str, first: str, last: str) -> bool:
    return int(ip_address(first)) <= int(ip_address(address)) <= int(ip_address(last))
