"""A process group that ends when Forge ends, on any POSIX system.

The group's leader is a shell that reads from a pipe. When Forge exits, even through SIGKILL, the pipe closes
and the shell kills the whole group. This needs neither prctl nor pidfd.
"""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

# The shell ignores the signals that Forge sends to the group, because those are meant for the command.
_WATCHDOG = ("/bin/sh", "-c", "trap '' INT QUIT TERM HUP TTIN TTOU; read _; kill -s KILL 0")


@contextmanager
def watched_group() -> Iterator[int]:
    """Yield the id of a new process group, which is killed if Forge dies inside the block.

    Leaving the block ends only the watchdog, so the group's other processes keep running. Raises OSError.
    """
    pipe, null = subprocess.PIPE, subprocess.DEVNULL
    with subprocess.Popen(_WATCHDOG, stdin=pipe, stdout=null, stderr=null, process_group=0) as watchdog:
        try:
            yield watchdog.pid
        finally:
            watchdog.kill()
