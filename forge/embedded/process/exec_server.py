"""The supervisor's side of `service exec`, which runs a client's command as part of a service.

The client is exec_client.py. The supervisor starts the command itself, because with Yama, as on Ubuntu, it
may inspect only its own descendants.
"""

import asyncio
import contextlib
import fcntl
import os
import signal
import socket
import subprocess
import termios
from collections.abc import Callable, Mapping
from typing import Any

from forge.embedded.process import seccomp
from forge.embedded.process.kernel import linux, members, orphans
from forge.embedded.process.kernel.socket_calls import take_descriptor


async def run(
    request: Mapping[str, Any], leader: int | None, adopt: Callable[[int], None], client: asyncio.StreamReader
) -> int:
    """Run a `service exec` command with the client's streams and signals, and return its exit code.

    A negative code is the signal that ended the command. *leader* is the PID of the service's first process;
    stopping the service stops the command too. *adopt* receives the descriptor on which the command's socket
    calls are intercepted.
    Raises OSError.
    """
    child = _start(request, leader, adopt)
    loop = asyncio.get_running_loop()
    exited = asyncio.Event()
    pidfd = linux.pidfd_open(child.pid)
    loop.add_reader(pidfd, exited.set)
    try:
        async with asyncio.TaskGroup() as group:
            signals = group.create_task(_pass_signals(client, child.pid))
            await exited.wait()
            signals.cancel()
    finally:
        loop.remove_reader(pidfd)
        os.close(pidfd)
    return child.wait()


def _start(
    request: Mapping[str, Any], leader: int | None, adopt: Callable[[int], None]
) -> subprocess.Popen[bytes]:
    ours, theirs = socket.socketpair()

    def prepare() -> None:
        if request["terminal"]:
            fcntl.ioctl(0, termios.TIOCSCTTY, 0)
        if leader is not None:
            members.add(os.getpid(), leader)
        seccomp.enter_and_tell(theirs, b"+")

    with ours, theirs, linux.quiet_fork(), contextlib.ExitStack() as taken:
        streams = []
        for number in request["streams"]:
            streams.append(take_descriptor(request["pid"], number))
            taken.callback(os.close, streams[-1])
        child = subprocess.Popen(
            request["argv"],
            executable=request["program"],
            env=request["env"],
            cwd=request["cwd"],
            umask=request["umask"],
            stdin=streams[0],
            stdout=streams[1],
            stderr=streams[2],
            start_new_session=True,
            preexec_fn=prepare,  # noqa: PLW1509 - takes no lock
        )
        orphans.keep_exit_code(child)
        theirs.close()
        listener = seccomp.receive(ours)[1]
    if listener is not None:
        adopt(listener)
    return child


async def _pass_signals(client: asyncio.StreamReader, group: int) -> None:
    """Forward the client's signals to the process group, and kill the group when the client leaves.

    Each byte from the client is a signal's number.
    """
    with contextlib.suppress(OSError):
        while number := await client.read(1):
            os.killpg(group, number[0])
    with contextlib.suppress(OSError):
        os.killpg(group, signal.SIGKILL)
