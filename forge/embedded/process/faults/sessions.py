"""Pause, resume and find the sockets of a supervised process and its descendants."""

import contextlib
import os
import signal
from collections.abc import Iterable

from forge.embedded.process.kernel import members, procfs
from forge.embedded.process.kernel.socket_inodes import Address, Tables, find_inodes, wildcard_listeners
from forge.embedded.process.spec import ProcessStatus, is_container


def pause(status: ProcessStatus) -> None:
    """Send SIGSTOP to a supervised process and its descendants, if it still runs."""
    if status.pid is not None and status.ticks is not None and is_container(status.labels):
        members.freeze(status.pid, status.ticks)
    _signal(status, signal.SIGSTOP)


def resume(status: ProcessStatus) -> None:
    """Send SIGCONT to a supervised process and its descendants, if it still runs."""
    if status.pid is not None and status.ticks is not None and is_container(status.labels):
        members.thaw(status.pid, status.ticks)
    _signal(status, signal.SIGCONT)


def is_paused(status: ProcessStatus) -> bool:
    """Whether a supervised process is stopped, as by SIGSTOP. Its descendants are not checked."""
    return status.pid is not None and procfs.is_stopped(status.pid)


def count_running(status: ProcessStatus) -> int:
    """Count the living processes of a service, descendants included, that are not paused by SIGSTOP."""
    if status.pid is None or status.ticks is None:
        return 0
    return sum(not procfs.is_stopped(pid) for pid in members.find(status.pid, status.ticks))


def is_served_by_another(leader: int, address: Address) -> bool:
    """Whether connections to a service's *address* reach another program that listens on 0.0.0.0 or ::.

    *leader* is the service's first process. Returns False if that is uncertain, because the kernel hides the
    service's sockets.
    """
    inodes = wildcard_listeners(address)
    if not inodes:
        return False
    ticks = procfs.start_ticks(leader)
    pids = [] if ticks is None else members.find(leader, ticks)
    if any(map(_hides_its_files, pids)):
        return False
    return not OwnedSockets(pids).has_any(inodes)


class OwnedSockets:
    """Tells whether a socket belongs to one of the processes *pids* or their descendants.

    This runs on the event loop for each new connection, so /proc is read only as far as a question needs, and
    never twice: a new connection needs a new instance. Instances may share *tables*, the cached content of
    /proc/net.
    """

    def __init__(self, pids: Iterable[int], tables: Tables | None = None) -> None:
        self._unread = map(_descriptors, procfs.with_descendants(pids))
        self._links: set[str] = set()
        self._tables = {} if tables is None else tables

    def has(self, protocol: str, client: Address, server: Address) -> bool:
        """Whether one of the processes owns the `tcp` or `udp` socket from *client* to *server*."""
        return self.has_any(find_inodes(protocol, client, server, self._tables))

    def has_any(self, inodes: Iterable[int]) -> bool:
        wanted = {f"socket:[{inode}]" for inode in inodes}
        if not wanted or wanted & self._links:
            return bool(wanted)
        for links in self._unread:
            self._links |= links
            if wanted & links:
                return True
        return False


def _signal(status: ProcessStatus, number: int) -> None:
    if status.pid is not None and procfs.start_ticks(status.pid) == status.ticks:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(status.pid, number)


def _hides_its_files(pid: int) -> bool:
    """Whether the kernel hides a process's open files, as after a change of user or capabilities."""
    try:
        os.readlink(f"/proc/{pid}/cwd")  # noqa: PTH115
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def _descriptors(pid: int) -> set[str]:
    links = set()
    with contextlib.suppress(OSError):  # it has exited
        folder = os.open(f"/proc/{pid}/fd", os.O_RDONLY)
        try:
            for name in procfs.names_in(folder):
                try:
                    links.add(os.readlink(name, dir_fd=folder))
                except OSError:  # closed since the listing
                    continue
        finally:
            os.close(folder)
    return links
