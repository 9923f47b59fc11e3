"""What follows from the ports on which a service really listens. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from forge.plan.resources import PortBinding, ServiceResource

DOES_NOT_LISTEN = "it does not listen on its published port"


@dataclass(frozen=True, slots=True)
class Listener:
    """A TCP socket on which a service takes connections.

    Attributes:
        port: The port that the program asked for.
        address: Where the socket really is.
        entrance: Where a program of this machine best reaches it: localhost if that leads to it.
        outsider: The program outside the lab that holds this port on the machine's localhost, if any.
        is_outsider_a_lab: That program only passes the port on to a service or pod of an embedded lab.
        misled: The services that have connected to the outsider.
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
    """Return the published ports behind which nothing listens."""
    addresses = {listener.address for listener in listeners}
    return [port for port in service.tcp_ports if (service.address, port.container) not in addresses]


def unpublished(published: Collection[PortBinding], listeners: Collection[Listener]) -> list[PortBinding]:
    """Return where this machine reaches each port of a service that is not published."""
    known = {port.container for port in published if port.protocol == "tcp"}
    found = []
    for listener in listeners:
        if listener.port not in known:
            known.add(listener.port)
            found.append(PortBinding(*listener.entrance, listener.port))
    return found


def working_ports(service: ServiceResource, listeners: Collection[Listener]) -> tuple[PortBinding, ...]:
    """Return the addresses to show to the user. A service with an image has only its published ones."""
    return reachable_ports(service.ports, service.address, listeners, has_image=bool(service.image))


def reachable_ports(
    published: Collection[PortBinding],
    address: str | None,
    listeners: Collection[Listener],
    *,
    has_image: bool,
) -> tuple[PortBinding, ...]:
    """Return the published ports that lead to the service at *address*, and then its other ports."""
    served = {listener.address for listener in listeners}
    ports = [port for port in published if port.protocol != "tcp" or (address, port.container) in served]
    if not has_image:
        ports += unpublished(ports, listeners)
    return tuple(ports)


def main_port(ports: Sequence[PortBinding], preferred: Sequence[str]) -> PortBinding | None:
    """Choose the port that a service's bare name means, or return None if the user must say.

    Args:
        ports: Where the service is reached.
        preferred: The container ports that it publishes, and then its variable PORT.
    """
    for target in preferred:
        for port in ports:
            if port.target == target:
                return port
    return ports[0] if len(ports) == 1 else None


@dataclass(frozen=True, slots=True)
class OutsiderUse:
    """Who has connected to the program that holds a service's port on this machine's localhost.

    Attributes:
        by_test: The process of the test or the sweep.
        by_unknown_client: Some process, which may be the test's `curl`, or a stranger.
        are_parallel_copies: That program is another lab, and this lab's service has clients too.
    """

    by_test: bool = False
    by_unknown_client: bool = False
    are_parallel_copies: bool = False


def is_test_misled(use: OutsiderUse) -> bool:
    return use.by_test or (use.by_unknown_client and not use.are_parallel_copies)


def mix_up(listeners: Collection[Listener]) -> str:
    """Say who has talked to another program in place of this service, or return ""."""
    for listener in listeners:
        if listener.misled:
            clients = ", ".join(f"service/{name}" for name in listener.misled)
            return f"{_holds(listener)}, and {clients} has connected to that program instead of this service"
    return ""


def port_warnings(service: ServiceResource, listeners: Collection[Listener]) -> Iterator[str]:
    """Name the addresses at which this machine would expect the service, and does not reach it."""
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
