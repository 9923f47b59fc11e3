"""Follow a step's command: collect its output, mask secrets, and stop it on cancellation."""

from __future__ import annotations

import os
import select
import signal
from collections import deque
from collections.abc import Collection
from contextlib import suppress

from forge.embedded.process import spawn
from forge.errors import Interrupted
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.tools import CommandResult
from forge.spec.redaction.logs import LogRedactor

KEPT_LINES = 40
"""The length of the output tail, enough for a traceback."""
MAX_LINE = 2000
MAX_OUTPUT = 64 * 1024 * 1024
"""The limit in bytes for the full stdout, which `kubectl kustomize` needs."""
_TICK_S = 0.1
_GRACE_S = 5.0
_CHUNK = 64 * 1024


class CommandMonitor:
    """Report a running command's lines as progress and collect its result."""

    def __init__(
        self, child: spawn.Child, secrets: Collection[str], progress: Progress, cancel: Cancel
    ) -> None:
        self._child = child
        self._redactor = LogRedactor(secret.encode(errors="replace") for secret in secrets)
        self._progress = progress
        self._cancel = cancel
        self._lines: deque[str] = deque(maxlen=KEPT_LINES)
        self._output = bytearray()
        self._open = {child.stdout: bytearray(), child.stderr: bytearray()}

    def wait(self, program: str) -> CommandResult:
        """Wait for the exit. On cancellation, stop the process group and raise Interrupted FG0757."""
        try:
            stopped = not self._follow()
            if stopped:
                self._stop()
            self._drain()
        finally:
            self._child.kill_group()
            code = self._child.collect()
            for pipe in (self._child.stdout, self._child.stderr):
                os.close(pipe)
        if stopped:
            raise Interrupted("FG0757", f"the command {program!r} was stopped", signal_number=2)
        return CommandResult(code, tuple(self._lines), bytes(self._output))

    def _follow(self) -> bool:
        while not _is_readable(self._child.exited, 0.0):
            if self._cancel.is_set():
                return False
            waiting = [self._child.exited, *self._open]
            readable, _, _ = select.select(waiting, [], [], _TICK_S)
            for pipe in readable:
                if pipe in self._open:
                    self._read(pipe)
        return True

    def _stop(self) -> None:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._child.pid, signal.SIGTERM)
        _is_readable(self._child.exited, _GRACE_S)

    def _drain(self) -> None:
        """Read the remaining output without waiting for child processes that keep the pipes open."""
        for pipe in tuple(self._open):
            while pipe in self._open and _is_readable(pipe, 0.0):
                self._read(pipe)
        for rest in self._open.values():
            self._line(bytes(rest))

    def _read(self, pipe: int) -> None:
        chunk = os.read(pipe, _CHUNK)
        if not chunk:
            self._line(bytes(self._open.pop(pipe)))
            return
        if pipe == self._child.stdout and len(self._output) < MAX_OUTPUT:
            self._output += chunk
        *complete, rest = (bytes(self._open[pipe]) + chunk).split(b"\n")
        for line in complete:
            self._line(line)
        self._open[pipe] = bytearray(rest[-MAX_LINE * 4 :])

    def _line(self, line: bytes) -> None:
        text = line.decode("utf-8", "replace").rstrip()
        if not text:
            return
        text = self._redactor.text(text, patterns=False)[:MAX_LINE]
        self._lines.append(text)
        self._progress(text)


def _is_readable(descriptor: int, wait_s: float) -> bool:
    return bool(select.select([descriptor], [], [], wait_s)[0])
