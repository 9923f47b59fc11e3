"""See on which TCP ports a container listens.

Linux shows the sockets of a local container to every user. If the engine runs elsewhere, as Docker Desktop's
does, the container is asked for the same tables.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from forge.host.engine.client import Engine
from forge.host.system.cpu_waits import is_in_container
from forge.plan.values import Observed

_TABLES = ("net/tcp", "net/tcp6")
_LISTENING = "0A"
_DOCKER_RESOLVER = "0B00007F:"
"""The address of Docker's DNS server in each container, 127.0.0.11, as /proc/net/tcp prints it.

Its socket is not one of the service's.
"""


def listening_ports(engine: Engine, container: Observed) -> set[int] | None:
    """Return the container's listening TCP ports, or None if they cannot be read.

    They cannot be read if a running container is on another machine and has no `cat`. A container that has
    exited or restarted meanwhile gives an empty set.
    """
    if container.pid and is_in_container(container.pid, container.id):
        ports: set[int] = set()
        for table in _TABLES:
            with suppress(OSError):
                ports |= ports_in(Path(f"/proc/{container.pid}/{table}").read_text())
        return ports
    tables = engine.exec(container.id, ["cat", *(f"/proc/{table}" for table in _TABLES)]).out
    if "local_address" in tables:
        return ports_in(tables)
    current = engine.container(container.id)
    is_same_run = current is not None and current.is_up and current.restarts == container.restarts
    return None if is_same_run else set()


def ports_in(tables: str) -> set[int]:
    ports = set()
    for line in tables.splitlines():
        match line.split():
            case [_, address, _, state, *_] if state == _LISTENING:
                if not address.startswith(_DOCKER_RESOLVER):
                    ports.add(int(address.rpartition(":")[2], 16))
    return ports
