"""Pause, resume and find the sockets of a supervised process and its descendants.

Every supervised process leads its own session and process group, which its children inherit.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import sys
from collections.abc import Collection, Iterator
from pathlib import Path

from forge.embedded.process import procfs
from forge.embedded.process.spec import ProcessStatus

_PROC = Path("/proc")
_STATE, _SESSION = 0, 3
_LOCAL, _INODE = 1, 9


def pause(status: ProcessStatus) -> None:
    """Send SIGSTOP to the process group, if it still exists."""
    _signal(status, signal.SIGSTOP)


def resume(status: ProcessStatus) -> None:
    """Send SIGCONT to the process group, if it still exists."""
    _signal(status, signal.SIGCONT)


def is_paused(status: ProcessStatus) -> bool:
    return status.pid is not None and _stat(status.pid)[_STATE : _STATE + 1] == ["T"]


def owns_socket(sessions: Collection[int], protocol: str, address: tuple[str, int]) -> bool:
    """Whether a process in one of the sessions has a `tcp` or `udp` socket with this local IPv4 address."""
    links = {f"socket:[{inode}]" for inode in _inodes(protocol, address)}
    return bool(links) and any(link in links for pid in _members(sessions) for link in _descriptors(pid))


def _signal(status: ProcessStatus, number: int) -> None:
    if status.pid is not None and procfs.start_ticks(status.pid) == status.ticks:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(status.pid, number)


def _stat(pid: int) -> list[str]:
    try:
        return (_PROC / str(pid) / "stat").read_text(errors="replace").rpartition(")")[2].split()
    except OSError:
        return []


def _members(sessions: Collection[int]) -> Iterator[int]:
    for pid in (int(entry.name) for entry in _PROC.iterdir() if entry.name.isdigit()):
        if (fields := _stat(pid)) and int(fields[_SESSION]) in sessions:
            yield pid


def _descriptors(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):  # it has exited
        for entry in list((_PROC / str(pid) / "fd").iterdir()):
            with contextlib.suppress(OSError):  # closed since the listing
                yield str(entry.readlink())


def _inodes(protocol: str, address: tuple[str, int]) -> Iterator[str]:
    """Yield the sockets bound to an address or its wildcard. An IPv6 socket shows it in its last word."""
    host, port = address
    suffixes = (
        f"{int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}:{port:04X}",
        f"{0:08X}:{port:04X}",
    )
    for table in (protocol, f"{protocol}6"):
        with contextlib.suppress(FileNotFoundError):  # a kernel without IPv6
            rows = (line.split() for line in (_PROC / "net" / table).read_text().splitlines()[1:])
            yield from (row[_INODE] for row in rows if row[_LOCAL].endswith(suffixes))
