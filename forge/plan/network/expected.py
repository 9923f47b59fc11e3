"""Tell the embedded runtime which services a command starts, so that no client reaches another's server."""

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from forge.plan.values import Condition, Desired, Key
from praxis_frozen import Frozen

if TYPE_CHECKING:  # slow to import, and `logs` needs no schema
    from forge.spec.services import Service

_RUNS_AN_ENGINE = re.compile(r"(?:^|[\s;&|(/'\"])(?:docker|podman)(?:-compose)?\s")


class ExpectedService(Frozen):
    """A service that a command is about to start.

    Attributes:
        ports: The TCP ports that it declares.
        starts_after: The services that must be healthy or complete before it starts.
    """

    is_store: bool
    may_be_job: bool
    ports: tuple[int, ...]
    starts_after: tuple[str, ...]


def listens_outside(service: Service, command: str) -> bool:
    """Whether a service's ports are bound where the lab cannot see it, as by `docker run -p`."""
    is_direct = service.network == "host" or service.env.get("FORGE_DIRECT_NETWORK") == "1"
    return is_direct or _RUNS_AN_ENGINE.search(command) is not None


def declared_ports(service: Service) -> tuple[int, ...]:
    ports = set()
    for port in service.ports:
        if port.protocol == "tcp":
            ports |= {port.container, port.host}
    if service.health_check is not None:
        ports.add(service.health_check.port or 0)
    return tuple(sorted(ports - {0}))


def awaited_services(key: Key, desired: Mapping[Key, Desired]) -> tuple[str, ...]:
    """Return the services that must be healthy or complete before *key* starts, and all that those need."""
    visited: set[tuple[Key, bool]] = set()
    queue = [(key, False)]
    while queue:
        current, is_awaited = queue.pop()
        for need in desired[current].needs if current in desired else ():
            step = (need.key, is_awaited or need.condition is not Condition.STARTED)
            if step not in visited:
                visited.add(step)
                queue.append(step)
    return tuple(sorted(one.name for one, is_awaited in visited if is_awaited and one.kind == "service"))
