"""Find the cause of a failed `kind create cluster` in its output. No I/O.

kind prints `ERROR:` and then the output of the command that failed. kubeadm's has hundreds of log lines, then
the innermost error, and then a Go stack trace for each layer that wrapped it.
"""

import re
from collections.abc import Sequence

from forge.errors import OperationFailed
from forge.host.command import CommandResult

_SHOWN_LINES = 20
_SOURCE_LINE = re.compile(r"\s+\S+\.(go|s):\d+( \+0x\w+)?$")
_NOISE = re.compile(
    r"[IW]\d{4} [\d:.]+ |(Run|See) '.* --help'|(To see the|no) stack trace|goroutine \d+ |Stack Trace:"
)
_FAILED_COMMAND = re.compile(r': command ".*" failed with error: exit status \d+$')
_ENGINE_UNREACHABLE = re.compile(
    r"(cannot|failed to) connect to (the docker|podman)|error during connect",
    re.IGNORECASE,
)
"""Matches the errors that docker and podman print while their daemon is down or restarting.

A cluster creation that fails with one of them is retried.
"""


def creation_error(cluster: str, ended: CommandResult, why: str = "") -> OperationFailed:
    """Build the error for a failed `kind create cluster`. *why* overrides the cause in kind's output."""
    lines = [line.removeprefix("Command Output:").strip() for line in ended.lines]
    sources = {index for index, line in enumerate(ended.lines) if _SOURCE_LINE.match(line)}
    frames = sources | {index - 1 for index in sources}  # the function's name comes first
    said = {i: line for i, line in enumerate(lines) if line and i not in frames and not _NOISE.match(line)}
    before_frames = [line for index, line in said.items() if not frames or index < min(frames)]
    error = OperationFailed(
        "FG0702",
        f"kind could not create cluster {cluster!r}",
        why=why or _cause(before_frames) or f"kind exited with {ended.code}",
        hint="the partly created cluster was removed",
        changed=False,
        detail=(ended.pasteable, *list(said.values())[-_SHOWN_LINES:]),
    )
    error.is_transient = any(map(_ENGINE_UNREACHABLE.search, said.values()))
    error.log = f"kind-{cluster}", "\n".join((ended.pasteable, *ended.lines, ""))
    return error


def _cause(lines: Sequence[str]) -> str:
    """Return a one-line cause from kind's output: its `ERROR:` line and kubeadm's failed preflight checks.

    If no check failed, the last error or message after kind's error takes their place. Without an `ERROR:`
    line, the result is the last line of the output.
    """
    start = max((index for index, line in enumerate(lines) if line.startswith("ERROR: ")), default=None)
    if start is None:
        return lines[-1] if lines else ""
    own, output = lines[start].removeprefix("ERROR: "), lines[start + 1 :]
    errors = [line.removeprefix("error: ") for line in output if line.startswith("error: ")]
    inner = [line for line in output if line.startswith("[ERROR ")] or (errors or output)[-1:]
    return f"{_FAILED_COMMAND.sub('', own).rstrip(':')}: {'; '.join(inner)}" if inner else own
