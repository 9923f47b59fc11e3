"""Find the addresses under which a container sees this machine, for faults with the peer `host`."""

import socket

from forge.errors import UsageError
from forge.host.engine import Engine
from forge.host.engine.models import ContainerInfo
from forge.host.links import tc
from forge.host.links.addresses import network_addresses
from forge.host.system import host_network
from forge.plan.values import Key
from forge.probes.exemption import PROBE_PORTS, are_probe_ports_reserved

_DISCARD_PORT = 9


def addresses(container: ContainerInfo) -> list[str]:
    """Return the source addresses that packets from this machine can have when they reach a container.

    Usually that is the gateway of one of its networks. But if a client calls a port that is published on
    another address of this machine, the engine keeps that address as the source.
    """
    found = {one.gateway for one in network_addresses(container)}
    has_ipv6 = any(":" in address for address in found)
    found.update(one for one in host_network.outer_addresses() if has_ipv6 or ":" not in one)
    return sorted(found)


def ports_called_within(engine: Engine, container: ContainerInfo) -> set[int]:
    """Return the ports at which this machine's connections come from the container's own address.

    Rootless Podman forwards a published port from within the container's network.
    """
    return {port.container for port in container.ports} if engine.is_podman and engine.is_rootless else set()


def interfaces(container: ContainerInfo) -> list[tc.Interface]:
    return [tc.Interface(ipv6=one) if ":" in one else tc.Interface(ipv4=one) for one in addresses(container)]


def require_local_bridge(engine: Engine, service: Key, container: ContainerInfo | None) -> None:
    """Raise UsageError FG0990 unless a fault can be put between this machine and a service's container.

    The container must be running, this machine must be on its bridge so that `tc` can recognize this
    machine's packets, and the source ports of Forge's health checks must be reserved.
    """
    hint = "use `fault pause`, or run the client as a service of the lab and name that as the peer"
    if container is None:
        why = "it is not running, so Forge cannot check how this machine reaches it"
        hint = "start it first"
    elif engine.remote_host or not _is_on_bridges(container):
        why = (
            "this machine is not on the container's network, as with Docker Desktop or a rootless or remote "
            "engine, so Forge cannot tell which packets are this machine's"
        )
    elif not are_probe_ports_reserved():
        ports = f"{PROBE_PORTS[0]}-{PROBE_PORTS[-1]}"
        why = f"Forge's health checks pass the fault from the ports {ports}, which other clients may get too"
        hint = f"add {ports} to the kernel setting net.ipv4.ip_local_reserved_ports"
    else:
        return
    what = f"cannot impair the traffic between this machine and {service}"
    raise UsageError("FG0990", what, why=why, hint=hint, changed=False)


def _is_on_bridges(container: ContainerInfo) -> bool:
    """Whether this machine is directly attached to each of a container's IPv4 networks.

    It is if packets to the container would have the network's gateway as their source address. No packet is
    sent. A container without an IPv4 address gives False.
    """
    own = [one for one in network_addresses(container) if one.subnet.version == 4]
    for one in own:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            if udp.connect_ex((one.address, _DISCARD_PORT)) or udp.getsockname()[0] != one.gateway:
                return False
    return bool(own)
