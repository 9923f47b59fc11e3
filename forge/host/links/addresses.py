"""Read a container's addresses, subnets and gateways from the engine's description of it. No I/O."""

from collections.abc import Collection, Iterator
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_interface, ip_network

from forge.host.engine.models import ContainerInfo
from praxis_frozen import Frozen


class NetworkAddress(Frozen):
    """One IPv4 or IPv6 address of a container. *gateway* is this machine's address in that subnet."""

    network: str
    address: str
    subnet: IPv4Network | IPv6Network
    gateway: str


def network_addresses(container: ContainerInfo) -> Iterator[NetworkAddress]:
    """Yield the addresses that a container has now, in the order of its networks' names."""
    for name, network in sorted(container.networks.items()):
        for address, prefix, gateway in (
            (network.ip_address, network.ip_prefix_length, network.gateway),
            (network.global_ipv6_address, network.global_ipv6_prefix_length, network.ipv6_gateway),
        ):
            if address:
                subnet = ip_interface(f"{address}/{prefix}").network
                # An `internal` network reports no gateway, although this machine has its first address.
                yield NetworkAddress(name, address, subnet, gateway or str(subnet[1]))


def subnets_of(container: ContainerInfo) -> tuple[str, ...]:
    return tuple(sorted({str(one.subnet) for one in network_addresses(container)}))


def is_outside(address: str, subnets: Collection[str]) -> bool:
    """Whether a caller's address lies outside a container's subnets, so that it is no neighbour's.

    Such a caller has come through a published port, and counts as this machine. Docker Desktop gives a Mac's
    programs an address such as 192.168.65.1, and sometimes a public one.
    """
    return not any(ip_address(address) in ip_network(subnet) for subnet in subnets)


def addresses_on(container: ContainerInfo, networks: Collection[str]) -> list[str]:
    """Return a container's addresses on these networks, and the fixed ones that it has whenever it runs."""
    found = [one.address for one in network_addresses(container) if one.network in networks]
    for name in networks:
        found += _fixed_addresses(container, name)
    return list(dict.fromkeys(found))


def may_move(container: ContainerInfo, networks: Collection[str]) -> bool:
    """Whether a container's restart policy may bring it back at another address on one of these networks."""
    if container.restart_policy == "no":
        return False
    return any(name in container.networks and not _fixed_addresses(container, name) for name in networks)


def _fixed_addresses(container: ContainerInfo, network: str) -> list[str]:
    endpoint = container.networks.get(network)
    return list(filter(None, (endpoint.fixed_ipv4, endpoint.fixed_ipv6))) if endpoint else []


def run_of(container: ContainerInfo) -> str:
    """Return a text that changes whenever the container starts again, and so loses its network rules."""
    return f"{container.id} {container.started_at}"
