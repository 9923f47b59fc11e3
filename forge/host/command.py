"""Run cancellable subprocesses that never outlive Forge, on any POSIX system.

Each command runs in a process group of its own, which a watchdog kills if Forge dies (see watchdog.py).
"""

import fcntl
import io
import math
import os
import selectors
import shlex
import signal
import subprocess
import termios
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import IO

from forge.errors import OperationFailed
from forge.host.watchdog import watched_group
from forge.plan.interfaces.progress import Cancel
from praxis_frozen import Frozen

_POLL_S = 0.1
_KEPT_LINES = 200
_MAX_LINE = 1024 * 1024
_DRAIN_S = 1.0
"""Seconds for which output is still read after a command exits.

There is a limit because a grandchild may keep writing to the pipes.
"""


class CommandResult(Frozen):
    """A finished command. code: None if it was cancelled. lines: the tail of its output."""

    argv: tuple[str, ...]
    code: int | None
    lines: tuple[str, ...] = ()

    @property
    def pasteable(self) -> str:
        return f"$ {shlex.join(self.argv)}"

    @property
    def last_line(self) -> str:
        return self.lines[-1] if self.lines else ""


class CommandOutput(Frozen):
    """The full output of a command. code: None if it was cancelled or timed out."""

    code: int | None
    out: str
    err: str

    @property
    def text(self) -> str:
        return (self.err or self.out).strip()


class RunningCommand:
    """A started subprocess, whose output can be read and which can be signalled.

    `code` is None until a method that reads the output has seen the process exit. It is then the exit code,
    or 128 + N if signal N killed the process.
    """

    def __init__(self, popen: subprocess.Popen[bytes], group: int) -> None:
        self._popen = popen
        self._group = group
        self.code: int | None = None

    def signal(self, number: int) -> None:
        """Send a signal to the command's process group, which includes the children that stayed in it."""
        # A command such as `timeout` moves into a process group of its own.
        for leader in (self._group, self._popen.pid) if self._popen.returncode is None else (self._group,):
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(leader, number)

    def lines(self, cancel: Cancel | None = None, timeout_s: float = math.inf) -> Iterator[tuple[str, bytes]]:
        """Yield the command's output as (stream, line) until it exits, is cancelled or times out.

        The stream is `stdout` or `stderr`, and the line keeps its newline. A line of over 1 MiB comes in
        parts.
        """
        for batch in self.line_batches(cancel, timeout_s):
            for stream, lines in batch:
                yield from ((stream, line) for line in lines)

    def line_batches(
        self, cancel: Cancel | None = None, timeout_s: float = math.inf
    ) -> Iterator[list[tuple[str, list[bytes]]]]:
        """Yield the command's output in batches, until it exits, is cancelled or times out.

        A batch holds the lines from one read of both pipes, as (`stdout` or `stderr`, lines).
        """
        rest = {"stdout": b"", "stderr": b""}
        for chunks in self._chunks(cancel, time.monotonic() + timeout_s):
            batch = []
            for stream, chunk in chunks:
                lines = io.BytesIO(rest[stream] + chunk).readlines()
                is_unfinished = not lines[-1].endswith(b"\n") and len(lines[-1]) <= _MAX_LINE
                rest[stream] = lines.pop() if is_unfinished else b""
                batch.append((stream, lines))
            yield batch
        yield [(stream, [line]) for stream, line in rest.items() if line]

    def _chunks(self, cancel: Cancel | None, deadline: float) -> Iterator[list[tuple[str, bytes]]]:
        with selectors.DefaultSelector() as selector:
            for stream, pipe in (("stdout", self._popen.stdout), ("stderr", self._popen.stderr)):
                if pipe is not None:
                    selector.register(pipe, selectors.EVENT_READ, stream)
            while (code := self._popen.poll()) is None:
                if time.monotonic() >= deadline or (cancel is not None and cancel.is_set()):
                    return
                if selector.get_map():
                    yield _read_ready(selector, _POLL_S)
                else:
                    with suppress(subprocess.TimeoutExpired):
                        self._popen.wait(_POLL_S)
            self.code = code if code >= 0 else 128 - code
            deadline = time.monotonic() + _DRAIN_S
            while chunks := _read_ready(selector, 0):
                yield chunks
                if time.monotonic() >= deadline:
                    return

    def output(self, cancel: Cancel | None = None, timeout_s: float = math.inf) -> CommandOutput:
        """Collect both streams until exit, cancellation or timeout."""
        streams = {"stdout": bytearray(), "stderr": bytearray()}
        for chunks in self._chunks(cancel, time.monotonic() + timeout_s):
            for stream, chunk in chunks:
                streams[stream] += chunk
        return CommandOutput(self.code, *(data.decode("utf-8", "replace") for data in streams.values()))


def _read_ready(selector: selectors.BaseSelector, timeout_s: float) -> list[tuple[str, bytes]]:
    chunks = []
    for key, _ in selector.select(timeout_s):
        if chunk := os.read(key.fd, 1024 * 1024):
            chunks.append((key.data, chunk))
        else:
            selector.unregister(key.fileobj)
    return chunks


@contextmanager
def start(
    argv: Sequence[str],
    env: Mapping[str, str] | None = None,
    cwd: Path | str | None = None,
    *,
    stdin: IO[bytes] | int = subprocess.DEVNULL,
    stdout: IO[bytes] | int = subprocess.PIPE,
) -> Iterator[RunningCommand]:
    """Start a command, and kill its process group on leaving the block. Raises OperationFailed FG0503."""
    with ExitStack() as stack:
        try:
            group = stack.enter_context(watched_group())
            popen = subprocess.Popen(
                argv,
                env=env,
                cwd=cwd,
                stdin=stdin,
                stdout=stdout,
                stderr=subprocess.PIPE,
                process_group=group,
                preexec_fn=_leave_terminal(stack),  # noqa: PLW1509 - one system call, which takes no lock
            )
        except (OSError, ValueError) as error:  # ValueError: a NUL byte in an argument
            raise OperationFailed(
                "FG0503",
                f"cannot start {Path(argv[0]).name!r}",
                why=str(error),
                hint="check that the program is installed and executable",
                changed=False,
            ) from error
        stack.enter_context(popen)
        running = RunningCommand(popen, group)
        try:
            yield running
        finally:
            running.signal(signal.SIGKILL)


def _leave_terminal(stack: ExitStack) -> Callable[[], object] | None:
    """Return a function that detaches a child from the terminal, or None without a terminal.

    A password prompt in the child then fails instead of hanging.
    """
    try:
        terminal = stack.enter_context(Path("/dev/tty").open("rb", buffering=0))  # noqa: SIM115 - the stack closes it
    except OSError:
        return None
    return partial(fcntl.ioctl, terminal.fileno(), termios.TIOCNOTTY)


def run(
    argv: Sequence[str],
    env: Mapping[str, str] | None,
    cwd: Path | None,
    on_line: Callable[[str], None],
    cancel: Cancel,
    *,
    keep: int | None = _KEPT_LINES,
    stdin: IO[bytes] | int = subprocess.DEVNULL,
) -> CommandResult:
    """Run a command until it exits or is cancelled, passing each non-empty output line to *on_line*.

    keep: how many of the last lines the result has; None for all.
    """
    tail: deque[str] = deque(maxlen=keep)
    with start(argv, env, cwd, stdin=stdin) as running:
        for _, line in running.lines(cancel):
            if text := line.decode("utf-8", "replace").rstrip():
                tail.append(text)
                on_line(text)
    return CommandResult(tuple(argv), running.code, tuple(tail))
