"""Let `praxis-edge key revoke` ask a running gateway whether it can read its key file.

A gateway that cannot read the file keeps accepting the old keys. Only the gateway can tell, since it may run
as another user. It need not have an admin address or a writable folder, so it answers at a local socket in
Linux's abstract namespace, which is named after its configuration file. The socket takes no input, and its
answer has only a hash of each unreadable file's path.
"""

import asyncio
import errno
import hashlib
import os
import socket
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from edge.server.key_revocation import api_key_filters
from edge.server.runtime_config import RuntimeConfig

_TIMEOUT_S = 5.0
_RETRY_S = 1.0
_MAX_ANSWER_BYTES = 64 * 1024


async def report_key_access(config_file: Path, current: Callable[[], RuntimeConfig]) -> None:
    """Serve the local socket that tells `praxis-edge key revoke` which key files are unreadable.

    This runs until cancelled, and does nothing outside Linux.
    """
    if sys.platform != "linux":
        return
    address = _address(config_file)
    while True:
        # The gateway that this one replaces may hold the name while it drains.
        with suppress(OSError), socket.socket(socket.AF_UNIX) as listener:
            listener.bind(address)
            listener.listen()
            listener.settimeout(0)  # the event loop waits for connections
            while True:
                await _answer(listener, current)
        await asyncio.sleep(_RETRY_S)


async def _answer(listener: socket.socket, current: Callable[[], RuntimeConfig]) -> None:
    connection, _ = await asyncio.get_running_loop().sock_accept(listener)
    with connection, suppress(OSError):
        files = [Path(auth.file) for auth in api_key_filters(current()).values() if auth.file]
        connection.send(await asyncio.to_thread(_describe_unreadable, files))


def _describe_unreadable(files: Iterable[Path]) -> bytes:
    """Return a line with the hashed path of each file that this process cannot open. Blocks."""
    return b"".join(_path_hash(file) + b"\n" for file in files if not _can_open(file))


def _can_open(file: Path) -> bool:
    try:
        file.open("rb").close()
    except OSError:
        return False
    return True


def gateway_cannot_read(config_file: Path, key_file: Path) -> bool:
    """Return whether the gateway of *config_file* says that it cannot read *key_file*.

    Returns False if no such gateway answers. Blocks.
    """
    if sys.platform != "linux":
        return False
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(_TIMEOUT_S)
            connection.connect(_address(config_file))
            return _path_hash(key_file) in connection.recv(_MAX_ANSWER_BYTES).split()
    except OSError:
        return False


def is_running(config_file: Path) -> bool:
    """Return whether a gateway with this configuration file runs or drains here. False outside Linux."""
    if sys.platform != "linux":
        return False
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(0)
        return connection.connect_ex(_address(config_file)) in (0, errno.EAGAIN)


def _address(config_file: Path) -> bytes:
    return b"\0praxis-edge-keys-" + _path_hash(config_file)


def _path_hash(file: Path) -> bytes:
    return hashlib.sha256(os.fsencode(os.path.realpath(file))).hexdigest().encode()
