"""Identify our processes through /proc, and kill those that a dead supervisor left behind.

PIDs are reused, so a process counts as ours only if it has inherited
PRAXIS_FORGE_ID=<scope>/<name>/<instance>, or matches a recorded PID, start time and boot ID. The second test
covers programs that overwrite their environment to set a title.
"""

import contextlib
import os
import signal
import time
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from forge.embedded.process.kernel import linux
from praxis_frozen import Frozen

MARKER = "PRAXIS_FORGE_ID"

_PF_FORKNOEXEC = 0x40
_PROC = Path("/proc")
_KILL_TIMEOUT_S = 5.0
"""Seconds to wait for processes to exit after SIGKILL. Only one in uninterruptible sleep takes longer."""


class ProcessIdentity(Frozen):
    """A PID made unique by its start time (clock ticks since boot) and the boot ID."""

    pid: int
    ticks: int
    boot: str


def boot_id() -> str:
    """Return the kernel's boot ID, or "" if it is unavailable."""
    return _text(_PROC / "sys/kernel/random/boot_id").strip()


def start_ticks(pid: int) -> int | None:
    """Return a process's start time in clock ticks since boot, or None if it does not exist."""
    fields = _stat(pid)
    return int(fields[19]) if len(fields) > 19 else None


def is_zombie(pid: int) -> bool:
    """Return whether the process has exited but has not been reaped."""
    fields = _stat(pid)
    # A process shows as a zombie once its main thread has exited, but its other threads may still run and
    # hold its files.
    return fields[:1] == [b"Z"] and int(fields[17]) <= 1


def is_stopped(pid: int) -> bool:
    """Return whether a process is stopped by a signal, or will stop as soon as it leaves the kernel."""
    state = _stat(pid)[:1]
    # A process in uninterruptible sleep takes SIGSTOP only when it leaves the kernel. After vfork that needs
    # its child to run, which may be stopped too, so a pending SIGSTOP counts as stopped.
    if state == [b"D"]:
        pending = read(f"/proc/{pid}/status").partition(b"\nShdPnd:")[2].partition(b"\n")[0]
        return bool(int(pending or b"0", 16) & 1 << (signal.SIGSTOP - 1))
    return state == [b"T"]


def is_fork(pid: int) -> bool:
    """Return whether a process has not called exec since it was forked."""
    fields = _stat(pid)
    return bool(fields) and bool(int(fields[6]) & _PF_FORKNOEXEC)


def catches(pid: int, number: int) -> bool:
    """Return whether a process has a handler for a signal."""
    caught = read(f"/proc/{pid}/status").partition(b"\nSigCgt:")[2].partition(b"\n")[0]
    return bool(int(caught or b"0", 16) & 1 << (number - 1))


def program(pid: int) -> str:
    """Return the name of a process's executable, which for a script is its interpreter."""
    return _link(pid, "exe").name


def standard_input(pid: int) -> str:
    return str(_link(pid, "fd/0"))


def standard_output(pid: int) -> str:
    return str(_link(pid, "fd/1"))


def _link(pid: int, name: str) -> Path:
    try:
        return (_PROC / str(pid) / name).readlink()
    except OSError:
        return Path()


def with_descendants(pids: Iterable[int]) -> Iterator[int]:
    """Yield each of *pids* followed by its descendants, depth first, and no process twice."""
    seen = set()
    waiting = list(pids)[::-1]
    while waiting:
        pid = waiting.pop()
        if pid in seen:
            continue
        seen.add(pid)
        yield pid
        waiting += children(pid)


def children(pid: int) -> Iterator[int]:
    for task in names_in(f"/proc/{pid}/task"):
        yield from map(int, read(f"/proc/{pid}/task/{task}/children").split())


def is_alive(who: ProcessIdentity) -> bool:
    """Return whether this exact process is still running."""
    return who.boot == boot_id() and start_ticks(who.pid) == who.ticks and not is_zombie(who.pid)


def all_pids() -> list[int]:
    return [int(name) for name in names_in("/proc") if name.isdigit()]


def find_by_marker(prefix: str) -> Iterator[int]:
    """Yield the PIDs of other processes whose PRAXIS_FORGE_ID starts with *prefix*.

    Processes whose environment is unreadable are skipped.
    """
    return (pid for pid in all_pids() if pid != os.getpid() and _has_marker(pid, prefix))


def kill_marked(pids: Iterable[int], prefix: str) -> set[int]:
    """Send SIGKILL to those of *pids* whose PRAXIS_FORGE_ID starts with *prefix*.

    Returns their PIDs without waiting for them to exit.
    """
    return {pid for pid in list(pids) if _kill(pid, prefix)}


def kill_all(prefix: str, known: Collection[ProcessIdentity] = ()) -> int:
    """Kill the processes whose PRAXIS_FORGE_ID starts with *prefix*, and the *known* ones.

    This repeats until none remains, for at most 5 s. Returns the number killed.
    """
    deadline = time.monotonic() + _KILL_TIMEOUT_S
    killed: dict[int, int | None] = {}  # the start time of each
    while True:
        found = kill_marked(find_by_marker(prefix), prefix)
        found |= {who.pid for who in known if is_alive(who) and _kill_known(who)}
        killed |= {pid: start_ticks(pid) for pid in found}
        # A dying process loses its environment, and so its marker, before it closes its ports.
        is_any_dying = any(
            ticks is not None and start_ticks(pid) == ticks and not is_zombie(pid)
            for pid, ticks in killed.items()
        )
        if not (found or is_any_dying) or time.monotonic() > deadline:
            return len(killed)
        time.sleep(0.005)


def _kill(pid: int, prefix: str) -> bool:
    """Kill a process if its PRAXIS_FORGE_ID starts with *prefix*, and return whether it was killed.

    Opening the pidfd before the check guards against PID reuse.
    """
    with _handle(pid) as fd:
        if fd is None or not _has_marker(pid, prefix):
            return False
        return _signal(fd)


def _kill_known(who: ProcessIdentity) -> bool:
    with _handle(who.pid) as fd:
        return fd is not None and is_alive(who) and _signal(fd)


@contextlib.contextmanager
def _handle(pid: int) -> Iterator[int | None]:
    try:
        fd = linux.pidfd_open(pid)
    except OSError:
        yield None
        return
    try:
        yield fd
    finally:
        os.close(fd)


def _signal(fd: int) -> bool:
    try:
        linux.pidfd_send_signal(fd, signal.SIGKILL)
    except OSError:
        return False
    return True


def _has_marker(pid: int, prefix: str) -> bool:
    return f"\0{MARKER}={prefix}".encode() in b"\0" + read(f"/proc/{pid}/environ")


def names_in(folder: str | int) -> list[str]:
    """List the names in a directory, or return [] if it cannot be read.

    This avoids pathlib, which is several times slower.
    """
    try:
        return os.listdir(folder)  # noqa: PTH208
    except OSError:
        return []


def read(path: str) -> bytes:
    """Return a file's content, or b"" if it is gone or unreadable."""
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            content = b""
            while piece := os.read(descriptor, 16384):
                content += piece
            return content
        finally:
            os.close(descriptor)
    except OSError:
        return b""


def _stat(pid: int) -> list[bytes]:
    """The fields of /proc/PID/stat after the program's name."""
    return read(f"/proc/{pid}/stat").rpartition(b")")[2].split()


def _text(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
