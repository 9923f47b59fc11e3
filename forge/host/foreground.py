"""Run the user's command with Forge's streams, terminal and signals.

Each signal must arrive once, because test runners take a second one as "skip the cleanup". A terminal sends
Ctrl-C to its whole foreground group, so there the command shares Forge's group. Elsewhere it gets a group of
its own, to which Forge passes every signal on. SIGKILL cannot be passed on, so a watchdog shell in that group
kills it if Forge dies.
"""

from __future__ import annotations

import os
import signal
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path

import psutil

_FROM_KEYS = (signal.SIGINT, signal.SIGQUIT)
_PASSED = (*_FROM_KEYS, signal.SIGTERM, signal.SIGHUP)
_WATCHDOG = ("/bin/sh", "-c", "trap '' INT QUIT TERM HUP TTIN TTOU; read _; kill -s KILL 0")


def run(
    argv: Sequence[str],
    env: Mapping[str, str] | None = None,
    cwd: str | None = None,
    *,
    pass_fds: Sequence[int] = (),
) -> int:
    """Return the command's exit code, or 128 + N if signal N ended it. Raises OSError."""
    child: subprocess.Popen[bytes] | None = None
    group: int | None = None
    early: list[int] = []

    def pass_on(number: int, _frame: object = None) -> None:
        if child is None:
            early.append(number)
        elif group is not None:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(group, number)
        elif number not in _FROM_KEYS:
            _signal_in_own_group(child.pid, number)

    before = {}
    if threading.current_thread() is threading.main_thread():
        for number in _PASSED:
            if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
                before[number] = signal.signal(number, pass_on)
    try:
        with nullcontext() if _is_in_foreground() else _watched_group() as group:
            child = subprocess.Popen(argv, env=env, cwd=cwd, pass_fds=pass_fds, process_group=group)
            for missed in early:
                child.send_signal(missed)
            code = child.wait()
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    return code if code >= 0 else 128 - code


@contextmanager
def _watched_group() -> Iterator[int]:
    """Yield a new process group, which is killed only if Forge dies within the block."""
    pipe, null = subprocess.PIPE, subprocess.DEVNULL
    with subprocess.Popen(_WATCHDOG, stdin=pipe, stdout=null, stderr=null, process_group=0) as watchdog:
        try:
            yield watchdog.pid
        finally:
            watchdog.kill()


def _is_in_foreground() -> bool:
    try:
        with Path("/dev/tty").open("rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False


def _signal_in_own_group(pid: int, number: int) -> None:
    """Signal a command and its descendants, but not Forge's parents, which are in the same group."""
    with suppress(psutil.Error):
        command = psutil.Process(pid)
        for process in (command, *command.children(recursive=True)):
            with suppress(psutil.Error, OSError):
                if process == command or os.getpgid(process.pid) == os.getpgrp():
                    process.send_signal(number)
