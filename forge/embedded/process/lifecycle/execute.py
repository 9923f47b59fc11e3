"""Run a one-off command, such as an exec probe or hook, on the event loop.

Its whole process group is killed when it exits or times out.
"""

import asyncio
import os
from collections.abc import Callable

from forge.embedded.process.lifecycle import spawn
from forge.embedded.process.lifecycle.supervised import ResolvedCommand
from praxis_frozen import Frozen

MAX_OUTPUT = 64 * 1024
"""The most bytes of a probe's or hook's stdout, and of its stderr, that are kept.

The kubelet keeps 10 KiB.
"""


class ExecResult(Frozen):
    """A command's truncated output and exit code: 128 + N for signal N, or None after a timeout."""

    code: int | None
    stdout: bytes = b""
    stderr: bytes = b""


async def run(
    name: str, command: ResolvedCommand, timeout_s: float, adopt: Callable[[int], None] | None = None
) -> ExecResult:
    """Run a command until it exits or times out, and return its exit code and output.

    With *adopt*, its socket calls are intercepted by the filter of seccomp.py, and *adopt* receives the
    descriptor on which they are reported. Raises OperationFailed if the command cannot start.
    """
    child = spawn.start(name, command.argv, command.env, command.cwd, filtered=adopt is not None)
    if adopt is not None and child.listener is not None:
        adopt(child.listener)
    loop = asyncio.get_running_loop()
    exited = asyncio.Event()
    output = {child.stdout: bytearray(), child.stderr: bytearray()}
    for fd, kept in output.items():
        loop.add_reader(fd, _read_output, loop, fd, kept)
    loop.add_reader(child.exited, exited.set)
    in_time = False
    try:
        async with asyncio.timeout(timeout_s):
            await exited.wait()
        in_time = True
    except TimeoutError:
        pass
    finally:
        loop.remove_reader(child.exited)
        child.kill_group()
        code = child.collect()
        for fd, kept in output.items():
            while _read_output(loop, fd, kept):
                pass
            loop.remove_reader(fd)
            os.close(fd)
    return ExecResult(code if in_time else None, bytes(output[child.stdout]), bytes(output[child.stderr]))


def _read_output(loop: asyncio.AbstractEventLoop, fd: int, kept: bytearray) -> bool:
    """Append one read from *fd* to *kept*, up to MAX_OUTPUT. Returns False at EOF or if no data is ready."""
    try:
        data = os.read(fd, MAX_OUTPUT)
    except BlockingIOError:
        return False
    if not data:
        loop.remove_reader(fd)
    kept += data[: MAX_OUTPUT - len(kept)]
    return bool(data)
