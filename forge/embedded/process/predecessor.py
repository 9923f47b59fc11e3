"""Ends the daemon of a folder that was deleted and made anew (`rm -rf .forge`, then `up`).

It would notice by itself within seconds. Until then its processes hold the ports that the new ones need.
Every daemon holds its folder's lock: one that runs for this path while we hold it has lost its folder.
"""

from __future__ import annotations

import os
import select
import signal
from contextlib import suppress
from pathlib import Path

from forge.embedded.process import linux

_PROC = Path("/proc")


def end(folder: Path, timeout_s: float) -> None:
    """Returns when it is gone with its processes, or after timeout_s. The caller holds the folder's lock."""
    for entry in _PROC.iterdir():
        if entry.name.isdigit() and _serves(entry, folder):
            with suppress(OSError):  # it has just ended
                _end(entry, folder, timeout_s)


def _end(entry: Path, folder: Path, timeout_s: float) -> None:
    handle = linux.pidfd_open(int(entry.name))
    try:
        if _serves(entry, folder):  # looked at again: the handle may be of a later process with its id
            linux.pidfd_send_signal(handle, signal.SIGTERM)
            select.select([handle], [], [], timeout_s)
    finally:
        os.close(handle)


def _serves(entry: Path, folder: Path) -> bool:
    """Whether it is a daemon (which leads a session; what only starts one does not) of this very path, not
    of the same words in a container."""
    try:
        words = (entry / "cmdline").read_bytes().split(b"\0")
        return (
            b"forge.embedded.process" in words
            and os.fsencode(folder) in words
            and int(entry.name) not in (os.getpid(), os.getsid(0))
            and os.getsid(int(entry.name)) == int(entry.name)
            and (entry / "ns/mnt").readlink() == (_PROC / "self/ns/mnt").readlink()
        )
    except OSError:
        return False
