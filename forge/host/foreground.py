"""Run the user's command with Forge's streams, terminal and signals.

Each signal must arrive once, because test runners take a second one as "skip the cleanup". A terminal sends
Ctrl-C to its whole foreground group, so there the command shares Forge's group. Elsewhere it gets a group of
its own, to which Forge passes every signal on.
"""

from __future__ import annotations

import os
import signal
import subprocess
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import psutil

_FROM_KEYS = (signal.SIGINT, signal.SIGQUIT)
_PASSED = (*_FROM_KEYS, signal.SIGTERM, signal.SIGHUP)


def run(
    argv: Sequence[str],
    env: Mapping[str, str] | None = None,
    cwd: str | None = None,
    *,
    pass_fds: Sequence[int] = (),
) -> int:
    """Return the command's exit code, or 128 + N if signal N ended it. Raises OSError."""
    has_terminal = _is_in_foreground()
    child: subprocess.Popen[bytes] | None = None
    early: list[int] = []

    def pass_on(number: int, _frame: object = None) -> None:
        if child is None:
            early.append(number)
        elif not has_terminal:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(child.pid, number)
        elif number not in _FROM_KEYS:
            _signal_in_own_group(child.pid, number)

    before = {}
    if threading.current_thread() is threading.main_thread():
        for number in _PASSED:
            if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
                before[number] = signal.signal(number, pass_on)
    try:
        group = None if has_terminal else 0
        child = subprocess.Popen(argv, env=env, cwd=cwd, pass_fds=pass_fds, process_group=group)
        for missed in early:
            child.send_signal(missed)
        code = child.wait()
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    return code if code >= 0 else 128 - code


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
