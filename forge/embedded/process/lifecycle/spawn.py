"""Start a child in its own session, with stdout and stderr on pipes. Works on any POSIX system.

On Linux the child is also killed when the thread that started it exits.
"""

import contextlib
import errno
import os
import shutil
import signal
import socket
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from forge.embedded.process import seccomp
from forge.embedded.process.kernel import linux, members, orphans, procfs
from forge.errors import OperationFailed

if TYPE_CHECKING:
    from forge.embedded.process.fork_client import Fork


class Child:
    """A started process.

    The caller must close the non-blocking `stdout` and `stderr` pipes. The descriptor `exited` becomes
    readable when the process exits. `listener`, which the caller must close too, is the descriptor on which
    its seccomp filter reports calls.
    """

    def __init__(self, popen: subprocess.Popen[bytes] | Fork, exited: int, stdout: int, stderr: int) -> None:
        self._popen = popen
        self.pid = popen.pid
        self.ticks = procfs.start_ticks(popen.pid)
        self.is_container = False
        self.exited = exited
        self.stdout = stdout
        self.stderr = stderr
        self.listener: int | None = None

    def signal(self, number: int) -> None:
        """Signal only the main process, as a container engine does. Does nothing after it has exited."""
        if self._popen.returncode is None:  # the PID cannot be reused before the child is reaped
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill_group(self) -> None:
        """Send SIGKILL to the child's process group and, if `is_container` is set, to all its descendants."""
        self.kill_members()
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)

    def kill_members(self) -> bool:
        """Send SIGKILL to the process and its descendants, and return whether any of them was still alive.

        Unless `is_container` is set, this does nothing and returns False.
        """
        return self.is_container and self.ticks is not None and members.kill(self.pid, self.ticks)

    def collect(self) -> int:
        """Reap the process and return its exit code, 128 + N for signal N. Call once `exited` is readable."""
        code = self._popen.wait()
        os.close(self.exited)
        if isinstance(self._popen, subprocess.Popen) and self._popen.stdin is not None:
            self._popen.stdin.close()
        return code if code >= 0 else 128 - code


def start(  # noqa: PLR0913 - independent options
    name: str,
    argv: Sequence[str],
    env: Mapping[str, str],
    cwd: str,
    groups: Sequence[int] = (),
    *,
    fork: Fork | None = None,
    filtered: bool = False,
    is_container: bool = False,
    keeps_stdin: bool = False,
) -> Child:
    """Start *argv* as a child process in its own session, searching the PATH in *env*.

    Raises OperationFailed, leaving nothing running.

    Args:
        name: The process's name in error messages.
        groups: Supplementary group IDs, which apply only when running as root.
        fork: A fork server to try first. If it declines, the program is executed as usual.
        filtered: If true, the child's socket calls are intercepted by the filter of seccomp.py, provided that
            the kernel allows it.
        is_container: If true, all descendants of the child are killed with it; see members.py.
        keeps_stdin: If true, standard input is a pipe that stays open, instead of /dev/null.
    """
    program = find_program(argv[0], env, cwd) if argv else None
    if program is None:
        raise _start_error(
            name, f"program {argv[0]!r} was not found on its PATH" if argv else "its argv is empty"
        )
    ends: list[int] = []
    try:
        ends += os.pipe()
        ends += os.pipe()
        output = ends[1], ends[3]
        all_groups = sorted({*os.getgroups(), *groups}) if groups and os.geteuid() == 0 else None
        popen: subprocess.Popen[bytes] | Fork
        if fork and fork.start(argv, env, cwd, all_groups, output, filtered=filtered):
            popen, listener = fork, fork.listener
            members.add(fork.pid, fork.pid)
        else:
            popen, listener = _execute(
                program,
                argv,
                env,
                cwd,
                all_groups,
                output,
                filtered=filtered,
                is_container=is_container,
                keeps_stdin=keeps_stdin,
            )
        exited = _watch(popen)
    except (OSError, ValueError) as error:  # ValueError: a NUL byte in argv or env
        for fd in ends:
            os.close(fd)
        raise _start_error(name, str(error)) from error
    stdout, stdout_of_child, stderr, stderr_of_child = ends
    for fd in (stdout_of_child, stderr_of_child):
        os.close(fd)
    for fd in (stdout, stderr):
        os.set_blocking(fd, False)
    child = Child(popen, exited, stdout, stderr)
    child.listener = listener
    child.is_container = is_container
    return child


def find_program(program: str, env: Mapping[str, str], cwd: str) -> str | None:
    """Resolve a program relative to *cwd* if it contains a slash, otherwise on PATH."""
    if "/" in program:
        return str(Path(cwd) / program)
    return shutil.which(program, path=env.get("PATH", os.defpath))


def _execute(  # noqa: PLR0913 - those of `start`
    program: str,
    argv: Sequence[str],
    env: Mapping[str, str],
    cwd: str,
    groups: list[int] | None,
    output: tuple[int, int],
    *,
    filtered: bool,
    is_container: bool,
    keeps_stdin: bool,
) -> tuple[subprocess.Popen[bytes], int | None]:
    """Start the program directly, without a fork server.

    Returns the process and the descriptor on which its seccomp filter reports calls, or None if it has no
    filter.
    """
    die_with_parent = linux.parent_death_hook()
    ours, theirs = socket.socketpair()

    def prepare() -> None:
        if die_with_parent is not None:
            die_with_parent()
            if is_container:
                members.lead()
        if filtered:
            seccomp.enter_and_tell(theirs, b"+")

    with ours, theirs, linux.quiet_fork():
        popen = subprocess.Popen(
            list(argv),
            executable=program,
            env=dict(env),
            cwd=cwd,
            stdin=subprocess.PIPE if keeps_stdin else subprocess.DEVNULL,
            stdout=output[0],
            stderr=output[1],
            start_new_session=True,
            preexec_fn=prepare if die_with_parent else None,  # noqa: PLW1509 - see parent_death_hook
            extra_groups=groups,
        )
        orphans.keep_exit_code(popen)
        theirs.close()
        return popen, seccomp.receive(ours)[1] if filtered else None


def _watch(popen: subprocess.Popen[bytes] | Fork) -> int:
    """Return a descriptor that becomes readable when the child exits.

    On failure, this kills the child and raises OSError.
    """
    try:
        return _exit_descriptor(popen)
    except OSError:
        popen.kill()
        popen.wait()
        raise


def _exit_descriptor(popen: subprocess.Popen[bytes] | Fork) -> int:
    """Return a pidfd or, on systems without one, a pipe that a thread closes when the child exits."""
    try:
        return linux.pidfd_open(popen.pid)
    except OSError as error:
        if error.errno not in (errno.ENOSYS, errno.EPERM):  # EPERM: blocked by an old seccomp profile
            raise
    reader, writer = os.pipe()

    def close_on_exit() -> None:
        popen.wait()
        os.close(writer)

    threading.Thread(target=close_on_exit, name=f"wait-{popen.pid}", daemon=True).start()
    return reader


def _start_error(name: str, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0503",
        f"cannot start {name!r}",
        why=why,
        hint="check its `command` and `workingDir`, or its `args` and the image's `process`",
        changed=False,
    )
