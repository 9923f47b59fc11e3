"""The supervisor's socket protocol, one JSON line each way, and its directory layout.

Request: {"protocol": 1, "op": "stop", "name": "edge", "grace_s": 10}
Response: {"ok": ...} or {"error": {"code", "what", "why", "hint", "changed"}}

Socket paths are limited to 107 bytes, so both sides reach the socket through a descriptor of its directory.
"""

import contextlib
import os
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from forge.errors import ForgeError, NotOurs, OperationFailed
from praxis_frozen import Frozen

PROTOCOL = 1
"""The version of the supervisor's socket protocol. Increment it for a change that older peers misread."""

MAX_LINE = 8 * 1024 * 1024
"""The size limit of one request to the supervisor, in bytes.

The largest part is a process's environment, which Linux limits to 2 MiB.
"""


class SupervisorPaths(Frozen):
    """Paths in the daemon's directory, which has mode 0700."""

    folder: Path

    @property
    def lock(self) -> Path:
        """The lock that the daemon holds until it exits."""
        return self.folder / "lock"

    @property
    def socket(self) -> Path:
        return self.folder / "socket"

    @property
    def log(self) -> Path:
        return self.folder / "log"

    @property
    def scope(self) -> Path:
        """The file with the id that labels the daemon's processes, by which a new daemon finds them."""
        return self.folder / "scope"

    @property
    def links(self) -> Path:
        """The file that lists the delays, loss and cuts between services."""
        return self.folder / "links.json"

    @property
    def services(self) -> Path:
        return self.folder / "services"


def listen(files: SupervisorPaths) -> socket.socket:
    """Open the daemon's socket, replacing a stale one. Raises OSError."""
    files.socket.unlink(missing_ok=True)
    server = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    with _short_path(files.socket) as path:
        server.bind(path)
    files.socket.chmod(0o600)
    server.listen(64)
    return server


def connect(files: SupervisorPaths, timeout_s: float) -> socket.socket | None:
    """Connect to the daemon, or return None if none is listening."""
    peer = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    peer.settimeout(timeout_s)
    try:
        with _short_path(files.socket) as path:
            peer.connect(path)
    except FileNotFoundError, ConnectionRefusedError, NotADirectoryError:
        peer.close()
        return None
    except OSError:
        peer.close()
        raise
    return peer


def listener_pid(files: SupervisorPaths) -> int | None:
    """Return the listening daemon's PID, even if it is hung, or None."""
    peer = connect(files, 1.0)
    if peer is None:
        return None
    with peer:
        return peer_of(peer)[0]


def peer_of(peer: socket.socket) -> tuple[int, int]:
    """Return the PID and UID of the process at the other end of a Unix socket.

    For a client's socket, that is the process that began to listen on the server's socket.
    """
    pid, uid, _gid = struct.unpack("3i", peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    return int(pid), int(uid)


def encode_error(error: ForgeError) -> dict[str, Any]:
    """Encode an error for a response."""
    kept = ("code", "what", "why", "hint", "changed", "detail")
    return {"kind": type(error).__name__, **{name: getattr(error, name) for name in kept}}


def decode_error(raw: dict[str, Any]) -> ForgeError:
    """Decode the output of `encode_error`."""
    kind = NotOurs if raw["kind"] == "NotOurs" else OperationFailed
    return kind(
        raw["code"],
        raw["what"],
        why=raw["why"],
        hint=raw["hint"],
        changed=raw["changed"],
        detail=tuple(raw["detail"]),
    )


@contextlib.contextmanager
def _short_path(path: Path) -> Iterator[str]:
    folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{folder}/{path.name}"
    finally:
        os.close(folder)
