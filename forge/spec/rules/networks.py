"""Check that services which use each other's host names share a network, and check fixed addresses."""

from collections.abc import Iterator
from ipaddress import IPv4Network, ip_address

from forge.spec.model import Environment, EnvironmentSpec
from forge.spec.name_uses import named_hosts
from forge.spec.problems import Problem
from forge.spec.source import Source


def named_services_share_a_network(environment: Environment, source: Source) -> Iterator[Problem]:
    """Warn if a service uses another's name as a host and they are not both on the lab network.

    An engine resolves names only on that network, which is not the default.
    """
    if environment.spec.runtime.provider == "embedded":
        return
    services = {service.name: service for service in environment.spec.services}
    for index, service in enumerate(environment.spec.services):
        for name in sorted(named_hosts(service) & services.keys() - {service.name}):
            outside = [one.name for one in (service, services[name]) if one.network != "environment"]
            if outside:
                message = f'"{service.name}" names "{name}", so both need `network: environment`'
                help_ = f"set it on {' and '.join(outside)}"
                yield source.warning("FG0117", message, ("spec", "services", index, "name"), help=help_)


def fixed_addresses_are_usable(environment: Environment, source: Source) -> Iterator[Problem]:
    if source.is_damaged(("spec", "network")):
        return
    holders: dict[str, str] = {}
    for index, service in enumerate(environment.spec.services):
        if service.address is None:
            continue
        holder = holders.setdefault(service.address, service.name)
        reason = _why_unusable(service.address, environment.spec)
        if holder != service.name:
            reason = f'"{holder}" has it too'
        if reason:
            message = f'"{service.name}" cannot have the address {service.address}: {reason}'
            yield source.problem("FG0114", message, ("spec", "services", index, "address"))


def _why_unusable(address: str, spec: EnvironmentSpec) -> str:
    if spec.network is None or spec.network.subnet is None:
        return "the network has no fixed subnet"
    subnet = IPv4Network(spec.network.subnet)
    if ip_address(address) not in subnet or ip_address(address) in (subnet[0], subnet[1], subnet[-1]):
        return f"it must lie between {subnet[2]} and {subnet[-2]}"
    # In a lab with clusters, only the second quarter of the subnet is for services.
    # forge/plan/network/allocate.py divides the subnet.
    _, for_services, _, _ = subnet.subnets(prefixlen_diff=2)
    has_nodes = any(cluster.driver != "existing" for cluster in spec.clusters)
    if has_nodes and ip_address(address) not in for_services:
        return f"the clusters leave only {for_services} to services"
    return ""
