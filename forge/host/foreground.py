"""Run the user's command with Forge's streams, terminal and signals.

Each signal must arrive once, because test runners take a second one as "skip the cleanup". A terminal sends
Ctrl-C to its whole foreground group, so there the command shares Forge's group. Elsewhere it gets a group of
its own, to which Forge passes every signal on. SIGKILL cannot be passed on, so a watchdog shell in that group
kills it if Forge dies.
"""

import os
import signal
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from pathlib import Path

import psutil

from forge.host.watchdog import watched_group
from praxis_frozen import Frozen

_FROM_KEYS = (signal.SIGINT, signal.SIGQUIT)
_PASSED = (*_FROM_KEYS, signal.SIGTERM, signal.SIGHUP)


class Ending(Frozen):
    """How a command ended.

    Attributes:
        code: Its exit code, or 128 + N if signal N killed it.
        interrupted_by: The first signal that Forge received while the command ran, or 0.
    """

    code: int
    interrupted_by: int = 0

    @property
    def strict_code(self) -> int:
        """The exit code, or 128 + N if signal N interrupted the command and it still exited with 0.

        Docker's client exits with 0 when a signal cancels `docker exec`, and so does a program that shuts
        down cleanly. `exec db pg_dump >dump.sql && down -v` must not go on after half a dump.
        """
        if self.code == 0 and self.interrupted_by:
            return 128 + self.interrupted_by
        return self.code


def run(argv: Sequence[str], env: Mapping[str, str] | None = None, cwd: str | None = None) -> int:
    """Run a command, and return its exit code, or 128 + N if signal N killed it. Raises OSError."""
    return run_to_end(argv, env, cwd).code


def run_to_end(
    argv: Sequence[str],
    env: Mapping[str, str] | None = None,
    cwd: str | None = None,
    *,
    pass_fds: Sequence[int] = (),
    is_interactive: bool = False,
    deliver: Callable[[int], None] | None = None,
) -> Ending:
    """Run a command, and return its exit code with the signal that interrupted it. Raises OSError.

    Args:
        is_interactive: True if the command may be a shell or a REPL, in which Ctrl-C only cancels the current
            line. Signals from the keyboard then do not count as an interruption.
        deliver: Called, from a signal handler, with each signal that would otherwise be passed on to the
            command. Signals from the keyboard reach the command directly.
    """
    child: subprocess.Popen[bytes] | None = None
    group: int | None = None
    early: list[int] = []
    interruptions: list[int] = []
    is_in_foreground = _is_in_foreground()

    def pass_on(number: int, _frame: object = None) -> None:
        is_from_keyboard = is_in_foreground and number in _FROM_KEYS
        if not (is_from_keyboard and is_interactive):
            interruptions.append(number)
        if child is None:
            early.append(number)
        elif is_from_keyboard:
            pass  # the terminal has sent it to the command too
        elif deliver is not None:
            deliver(number)
        elif group is not None:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(group, number)
        else:
            _signal_in_own_group(child.pid, number)

    before = {}
    if threading.current_thread() is threading.main_thread():
        for number in _PASSED:
            # A signal that Forge was started to ignore, as SIGHUP is under nohup, must stay ignored.
            if signal.getsignal(number) is not signal.SIG_IGN:
                before[number] = signal.signal(number, pass_on)
    try:
        with nullcontext() if is_in_foreground else watched_group() as group:
            child = subprocess.Popen(argv, env=env, cwd=cwd, pass_fds=pass_fds, process_group=group)
            for missed in early:
                child.send_signal(missed)
            code = child.wait()
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    return Ending(code if code >= 0 else 128 - code, interruptions[0] if interruptions else 0)


def _is_in_foreground() -> bool:
    try:
        with Path("/dev/tty").open("rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False


def _signal_in_own_group(pid: int, number: int) -> None:
    """Signal the process *pid*, and those of its descendants that share Forge's process group.

    Signalling the whole group would also hit Forge and its parents.
    """
    with suppress(psutil.Error):
        command = psutil.Process(pid)
        for process in (command, *command.children(recursive=True)):
            with suppress(psutil.Error, OSError):
                if process == command or os.getpgid(process.pid) == os.getpgrp():
                    process.send_signal(number)
