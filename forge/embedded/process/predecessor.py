"""Stop a stale daemon whose directory was deleted and recreated (`rm -rf .forge`, then `up`).

It would exit within seconds, but until then its processes hold ports that the new ones need. While we hold
the directory lock, any other daemon for this path must be stale.
"""

import os
import select
import signal
from contextlib import suppress
from pathlib import Path

from forge.embedded.process.kernel import linux

_PROC = Path("/proc")


def end(folder: Path, timeout_s: float) -> None:
    """Stop supervisor daemons that still run for an earlier, deleted directory at the path *folder*.

    This waits up to *timeout_s* for each. The caller must hold the directory lock.
    """
    for entry in _PROC.iterdir():
        if entry.name.isdigit() and _serves(entry, folder):
            with suppress(OSError):  # already exited
                _end(entry, folder, timeout_s)


def _end(entry: Path, folder: Path, timeout_s: float) -> None:
    handle = linux.pidfd_open(int(entry.name))
    try:
        if _serves(entry, folder):  # check again, in case the PID was reused before pidfd_open
            linux.pidfd_send_signal(handle, signal.SIGTERM)
            select.select([handle], [], [], timeout_s)
    finally:
        os.close(handle)


def _serves(entry: Path, folder: Path) -> bool:
    """Return whether the process is a daemon for *folder* in our mount namespace.

    A daemon leads its session, unlike its launcher.
    """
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
