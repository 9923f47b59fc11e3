"""Find the container or process that holds a host port."""

import re
from collections.abc import Collection
from ipaddress import ip_address

from forge.host.engine.client import Engine
from forge.host.engine.labels import compose_project, key_of, owner_of
from forge.host.engine.models import ContainerInfo
from forge.host.system import host_network
from forge.plan.interfaces.host import PortHolder
from forge.plan.resources import ServiceResource

_ADDRESS = re.compile(
    r"(?:[Bb]ind for |listen (?:tcp|udp)[46]? |bind host port (?:for )?)"
    r"(\[[0-9a-fA-F:]*\]|\d+(?:\.\d+){3}|[0-9a-fA-F:]*):(\d+)(?=[ /:]|$)"
)
_IN_USE = ("port is already allocated", "address already in use", "ports are not available")


def find_holders(engine: Engine, addresses: Collection[tuple[str, int]]) -> tuple[PortHolder, ...]:
    """Return the container or process that holds each (bind address, port) pair. Free ports are left out."""
    running = engine.containers(("status", "running"), ("status", "paused")) if addresses else []
    return tuple(filter(None, (_holder(engine, running, bind, port) for bind, port in addresses)))


def conflicting_holder(engine: Engine, service: ServiceResource, message: str) -> PortHolder | None:
    """Return who holds the host port if an engine's error *message* reports a port conflict, else None."""
    conflict = parse_port_conflict(message)
    if conflict is None:
        return None
    bind, port = conflict
    bind = next((p.bind for p in service.ports if p.host == port), bind)
    return next(iter(find_holders(engine, [(bind, port)])), PortHolder(bind, port, "another process"))


def parse_port_conflict(message: str) -> tuple[str, int] | None:
    match = _ADDRESS.search(message)
    if match is None or not any(text in message for text in _IN_USE):
        return None
    return match[1].strip("[]") or "0.0.0.0", int(match[2])  # noqa: S104 - the meaning of an empty address


def binds_overlap(first: str, second: str) -> bool:
    a, b = ip_address(first), ip_address(second)
    return a.version == b.version and (a == b or a.is_unspecified or b.is_unspecified)


def _holder(engine: Engine, running: Collection[ContainerInfo], bind: str, port: int) -> PortHolder | None:
    """Return the container or process that holds a host port, or None if none is found.

    Containers are checked first, since for them the listening process would only be the engine's proxy.
    """
    for container in running:
        if any(p.host == port and binds_overlap(bind, p.bind) for p in container.ports):
            labels = container.labels
            holder = f"container {container.name}"
            if project := compose_project(labels):
                holder += f" of your Compose project {project} (`docker compose -p {project} stop` frees it)"
            return PortHolder(bind, port, holder, owner_of(labels), key_of(labels))
    return None if engine.remote_host else host_network.port_holder(bind, port)
