"""Detect conflicts between published host ports.

A wildcard address binds every address of its family, so 0.0.0.0:80 conflicts with 127.0.0.1:80. Both `::`
and an omitted address cover both families.
"""

import ipaddress
from collections.abc import Collection, Iterator

from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem, Severity
from forge.spec.source import Source
from praxis_frozen import Frozen


class _Listener(Frozen):
    """A host port that a service, cluster or forward in forge.yaml listens on.

    `bind` is None for all addresses. `published` is False if the port is only inferred from the health check
    of a service on the host network.
    """

    service: str
    bind: str | None
    port: int
    path: Path
    published: bool = True
    protocol: str = "tcp"

    def __str__(self) -> str:
        return f"{self.bind or '*'}:{self.port}"


def ports_do_not_conflict(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report host port conflicts among clusters, forwards and the services that always start.

    Services of a Compose file are left out, because they may be alternatives that are started by name.
    """
    always = set()
    for service in environment.spec.services:
        if service.auto_start and not service.compose_defaults:
            always.add(service.name)
    yield from port_conflicts(environment, source, always)


def port_conflicts(environment: Environment, source: Source, starting: Collection[str]) -> list[Problem]:
    """Return the host port conflicts among the clusters, forwards and *starting* services.

    A cluster's port that has no host port is reported too.
    """
    problems = []
    taken: dict[tuple[int, str, str], _Listener] = {}
    for listener in _listeners(environment, starting):
        if not listener.port:
            if "clusters" in listener.path:
                message = "a cluster's port needs a host port"
                problems.append(
                    source.problem("FG0105", message, listener.path[:-1], help='write "8080:30080"')
                )
            continue
        asked = [(listener.port, listener.protocol, group) for group in _groups(listener.bind)]
        other = next((taken[key] for key in asked if key in taken), None)
        if other is not None:
            problems.append(_conflict(listener, other, source))
        for group in _claims(listener.bind):
            taken.setdefault((listener.port, listener.protocol, group), listener)
    return problems


def _listeners(environment: Environment, starting: Collection[str]) -> Iterator[_Listener]:
    for index, cluster in enumerate(environment.spec.clusters):
        for entry, port in enumerate(cluster.ports):
            location = ("spec", "clusters", index, "ports", entry, "host")
            yield _Listener(
                f"cluster/{cluster.name}", port.bind_address, port.host, location, protocol=port.protocol
            )
    for index, service in enumerate(environment.spec.services):
        if service.name not in starting:
            continue
        path: Path = ("spec", "services", index)
        if service.network != "host":
            for entry, port in enumerate(service.ports):
                yield _Listener(
                    service.name,
                    port.bind_address,
                    port.host,
                    (*path, "ports", entry, "host"),
                    protocol=port.protocol,
                )
        # A service on the host network publishes no ports. Its health check shows one port that it is likely
        # to listen on, so a conflict with that port is only a warning.
        elif service.health_check and service.health_check.port:
            at = (*path, "healthCheck", "port")
            yield _Listener(service.name, None, service.health_check.port, at, published=False)
    for index, forward in enumerate(environment.spec.forwards):
        path = ("spec", "forwards", index, "localPort")
        yield _Listener(f"forward/{forward.name}", forward.bind_address, forward.local_port, path)


def _groups(bind: str | None) -> list[str]:
    """Return the keys that must be unclaimed for a port to be bound on the address *bind*.

    The keys come from `_claims`. `127.0.0.1` means that this address is bound, `v4` that some IPv4 address
    is, and `all v4` that the IPv4 wildcard is. A *bind* of None means all addresses.
    """
    if bind is None:
        return ["v4", "v6"]
    address = ipaddress.ip_address(bind)
    family = f"v{address.version}"
    if address.is_unspecified:  # a socket on :: is dual-stack by default
        return ["v4", "v6"] if address.version == 6 else ["v4"]
    return [str(address), f"all {family}"]


def _claims(bind: str | None) -> list[str]:
    """Return the keys that record that a port is bound on the address *bind*, for finding conflicts.

    `127.0.0.1` means that this address is bound, `v4` that some IPv4 address is, and `all v4` that the IPv4
    wildcard is. A later bind to the same port conflicts if `_groups` returns one of these keys for it.
    """
    if bind is None:
        return ["v4", "v6", "all v4", "all v6"]
    address = ipaddress.ip_address(bind)
    if address.is_unspecified:
        return ["v4", "v6", "all v4", "all v6"] if address.version == 6 else ["v4", "all v4"]
    return [str(address), f"v{address.version}"]


def _conflict(listener: _Listener, other: _Listener, source: Source) -> Problem:
    who = (
        "this service"
        if other.path[:3] == listener.path[:3] and "services" in other.path
        else f'"{other.service}"'
    )
    message = f"port {listener} is also taken by {who}, as {other} in {source.line(other.path)}"
    sure = listener.published and other.published
    return source.problem(
        "FG0120",
        message,
        listener.path,
        help="choose another port, or two different addresses in bindAddress",
        severity=Severity.ERROR if sure else Severity.WARNING,
    )
