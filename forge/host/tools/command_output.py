"""Follow a step's command: collect its output, mask secrets, and stop it on cancellation."""

import signal
from collections import deque
from collections.abc import Collection, Iterator
from functools import lru_cache

from forge.errors import Interrupted
from forge.host.command import RunningCommand
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.tools import CommandResult
from forge.spec.redaction.logs import LogRedactor
from forge.spec.redaction.private_keys import PrivateKeyLines
from forge.spec.redaction.values import MASK

KEPT_LINES = 40
"""How many of a command's last output lines are kept for an error message; enough for a traceback."""
MAX_LINE = 2000
MAX_OUTPUT = 64 * 1024 * 1024
"""The number of bytes after which the rest of a step command's stdout is dropped.

It is large because the output of `kubectl kustomize` is needed in full.
"""
_GRACE_S = 5.0


def follow(
    running: RunningCommand,
    program: str,
    secrets: Collection[str],
    progress: Progress,
    cancel: Cancel,
    *,
    hide_stdout: bool = False,
) -> CommandResult:
    """Report a running command's output lines as progress, with *secrets* masked, and return its result.

    With *hide_stdout*, only stderr is reported. The result's copy of stdout is not masked. On cancellation,
    the command gets SIGTERM and Interrupted FG0757 is raised.
    """
    redactor = _redactor(frozenset(secrets))
    tail: deque[str] = deque(maxlen=KEPT_LINES)
    output, is_line_start = bytearray(), {"stdout": True, "stderr": True}
    key_lines = {"stdout": PrivateKeyLines(), "stderr": PrivateKeyLines()}
    is_truncated = False
    for stream, line in _lines(running, program, cancel):
        if stream == "stdout" and len(output) < MAX_OUTPUT:
            output += line
        elif stream == "stdout":
            is_truncated = True
        if stream == "stdout" and hide_stdout:
            continue
        # A very long line arrives in parts, and only the first is shown. A later part may begin in the middle
        # of a secret, which the redactor would then not recognize.
        if is_line_start[stream] and (text := line.decode("utf-8", "replace").rstrip()):
            shown = redactor.text(key_lines[stream].mask(text), patterns=False)[:MAX_LINE]
            # A key's many lines must not push the error out of the tail.
            if not (tail and tail[-1] == shown == MASK):
                tail.append(shown)
            progress(shown)
        is_line_start[stream] = line.endswith(b"\n")
    return CommandResult(running.code or 0, tuple(tail), bytes(output), is_truncated)


@lru_cache(maxsize=2)  # most commands of a run have the same secrets
def _redactor(secrets: frozenset[str]) -> LogRedactor:
    return LogRedactor(secret.encode(errors="replace") for secret in secrets)


def _lines(running: RunningCommand, program: str, cancel: Cancel) -> Iterator[tuple[str, bytes]]:
    yield from running.lines(cancel)
    if running.code is None:
        running.signal(signal.SIGTERM)
        yield from running.lines(timeout_s=_GRACE_S)
        raise Interrupted("FG0757", f"the command {program!r} was stopped", signal_number=2)
