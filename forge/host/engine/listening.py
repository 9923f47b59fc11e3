"""See on which TCP ports a container listens.

Linux shows the sockets of a local container to every user. If the engine runs elsewhere, as Docker Desktop's
does, the container is asked for the same tables.
"""

from contextlib import suppress
from pathlib import Path

from forge.host.engine.client import Engine
from forge.host.system.cpu_waits import is_in_container
from forge.plan.network import sockets
from forge.plan.values import Observed

_TABLES = ("net/tcp", "net/tcp6")
_NO_TCP6 = "TCP6: inuse 0\n"


def listening_ports(engine: Engine, container: Observed) -> set[int] | None:
    """Return the container's listening TCP ports, or None if they cannot be read.

    They cannot be read if a running container is on another machine and has no `cat`. A container that has
    exited or restarted meanwhile gives an empty set.
    """
    if container.pid and is_in_container(container.pid, container.id):
        ports: set[int] = set()
        for table in _TABLES:
            with suppress(OSError):
                # Even an empty table takes 16 ms to read, and most containers have no IPv6 socket.
                if (
                    table == "net/tcp"
                    or _NO_TCP6 not in Path(f"/proc/{container.pid}/net/sockstat6").read_text()
                ):
                    ports |= ports_in(Path(f"/proc/{container.pid}/{table}").read_text())
        return ports
    tables = engine.exec(container.id, ["cat", *(f"/proc/{table}" for table in _TABLES)]).out
    if "local_address" in tables:
        return ports_in(tables)
    current = engine.container(container.id)
    is_same_run = current is not None and current.is_up and current.restarts == container.restarts
    return None if is_same_run else set()


def ports_in(tables: str) -> set[int]:
    return sockets.listening_ports(sockets.parse_tables(tables))
