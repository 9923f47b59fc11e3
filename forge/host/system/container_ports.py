"""See whether a container takes TCP connections. Linux shows the sockets of its network to every user."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

_LISTENING = "0A"
_DOCKER_RESOLVER = "0B00007F:"
"""127.0.0.11, where Docker itself listens in each container."""


def listening_ports(pid: int, proc: Path = Path("/proc")) -> set[int]:
    """Return the ports that programs listen on in the network of this process, if the system tells."""
    ports = set()
    for table in ("tcp", "tcp6"):
        with suppress(OSError):
            for line in (proc / f"{pid}/net/{table}").read_text().splitlines()[1:]:
                _, address, _, state, *_ = line.split()
                if state == _LISTENING and not address.startswith(_DOCKER_RESOLVER):
                    ports.add(int(address.rpartition(":")[2], 16))
    return ports
