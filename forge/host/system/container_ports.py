"""See whether a container takes TCP connections. Linux shows the sockets of its network to every user."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

_LISTENING = "0A"
_DOCKER_RESOLVER = "0B00007F:"
"""127.0.0.11, where Docker itself listens in each container."""


def has_listener(pid: int, proc: Path = Path("/proc")) -> bool:
    """Whether a program listens in the network of this process. False if the system does not tell."""
    for table in ("tcp", "tcp6"):
        with suppress(OSError):
            for line in (proc / f"{pid}/net/{table}").read_text().splitlines()[1:]:
                _, address, _, state, *_ = line.split()
                if state == _LISTENING and not address.startswith(_DOCKER_RESOLVER):
                    return True
    return False
