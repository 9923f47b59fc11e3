"""Derive addresses and warnings from the ports on which a service really listens. No I/O."""

from collections.abc import Collection, Iterator, Sequence

from forge.plan.resources import PortBinding, ServiceResource
from praxis_frozen import Frozen


class Listener(Frozen):
    """A TCP socket on which a service accepts connections.

    Attributes:
        port: The port that the program asked for.
        address: The IP address and port to which the socket is really bound.
        entrance: The best address for clients on this machine, which is localhost if that leads to the
            socket.
        outsider: The program outside the lab that holds this port on the machine's localhost, if any.
        is_outsider_a_lab: True if that program only passes the port on to a service or pod of an embedded
            lab.
        misled: The services that have connected to that outside program instead of this socket.
        moved_to: The port that the program took instead, if it found `port` taken.
    """

    port: int
    address: tuple[str, int]
    entrance: tuple[str, int]
    outsider: str = ""
    is_outsider_a_lab: bool = False
    misled: tuple[str, ...] = ()
    moved_to: int = 0


def unserved(service: ServiceResource, listeners: Collection[Listener]) -> list[PortBinding]:
    """Return a service's published TCP ports for which nothing listens at the service's IP address."""
    addresses = {listener.address for listener in listeners}
    return [port for port in service.tcp_ports if (service.address, port.container) not in addresses]


def unpublished(published: Collection[PortBinding], listeners: Collection[Listener]) -> list[PortBinding]:
    """Return a `PortBinding` for each port on which a service listens without publishing it.

    The binding's host side is the address at which this machine reaches that port.
    """
    known = {port.container for port in published if port.protocol == "tcp"}
    found = []
    for listener in listeners:
        if listener.port not in known:
            known.add(listener.port)
            found.append(PortBinding(*listener.entrance, listener.port))
    return found


def working_ports(service: ServiceResource, listeners: Collection[Listener]) -> tuple[PortBinding, ...]:
    """Return the host ports at which a service really accepts connections, for display to the user.

    For a service with an image, only its published ports are considered.
    """
    return reachable_ports(service.ports, service.address, listeners, has_image=bool(service.image))


def reachable_ports(
    published: Collection[PortBinding],
    address: str | None,
    listeners: Collection[Listener],
    *,
    has_image: bool,
) -> tuple[PortBinding, ...]:
    """Return the host ports at which a service can be reached.

    These are its published TCP ports that have a listener, and all its published UDP ports. For a service
    without an image, the unpublished ports on which it listens are added.
    """
    served = {listener.address for listener in listeners}
    ports = [port for port in published if port.protocol != "tcp" or (address, port.container) in served]
    if not has_image:
        ports += unpublished(ports, listeners)
    return tuple(ports)


def main_port(ports: Sequence[PortBinding], preferred: Sequence[str]) -> PortBinding | None:
    """Choose the port that `lab.address(name)` means, or return None if the user must pick one.

    Args:
        ports: The host ports at which the service is reachable.
        preferred: The container ports to try in order: those that the service publishes, and then the value
            of its environment variable PORT.
    """
    for target in preferred:
        for port in ports:
            if port.target == target:
                return port
    return ports[0] if len(ports) == 1 else None


class OutsiderUse(Frozen):
    """The clients that have connected to an outside program which holds a service's port on localhost.

    Attributes:
        by_test: True if the process of the test or the sweep has connected to the outside program.
        by_unknown_client: True if another process has connected. That may be the test's `curl`, or unrelated.
        are_parallel_copies: True if the outside program is another lab, and this lab's service has clients
            too.
    """

    by_test: bool = False
    by_unknown_client: bool = False
    are_parallel_copies: bool = False


def is_test_misled(use: OutsiderUse) -> bool:
    return use.by_test or (use.by_unknown_client and not use.are_parallel_copies)


def mix_up(listeners: Collection[Listener]) -> str:
    """Return a warning if other services reached an outside program instead of this service, or else "".

    That happens when a program outside the lab holds the same port on localhost.
    """
    for listener in listeners:
        if listener.misled:
            clients = ", ".join(f"service/{name}" for name in listener.misled)
            return f"{_holds(listener)}, and {clients} has connected to that program instead of this service"
    return ""


def port_warnings(service: ServiceResource, listeners: Collection[Listener]) -> Iterator[str]:
    """Yield warnings about ports at which clients on this machine would fail to reach a service.

    One is for a port that a program outside any lab holds on localhost, unless `mix_up` reports it. Another
    is for a published port without a listener, if the service listens anywhere at all.
    """
    by_port = {listener.port: listener for listener in listeners}
    for listener in by_port.values():
        # Copies of a lab run side by side, each at the addresses that `up` prints.
        if listener.outsider and not listener.misled and not listener.is_outsider_a_lab:
            yield f"{_holds(listener)}, so this machine's clients of that port do not reach the service"
    for port in unserved(service, listeners) if listeners else ():
        if port.container in by_port:
            yield f"{port.endpoint} leads nowhere: it listens only on localhost, and not on 0.0.0.0"
        else:
            others = ", ".join(map(str, by_port))
            yield f"{port.endpoint} leads nowhere: it listens on port {others}, and not on {port.container}"


def _holds(listener: Listener) -> str:
    return f"{listener.outsider} holds localhost:{listener.port} outside the lab"
