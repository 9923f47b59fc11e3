"""Start a Python program through its fork server, which all supervisors of a lab share.

A package opts in by naming the modules to import in the entry point group `praxis_forge.preload.<program>`.
An entry point's extras list environment variables that its module reads at import, but whose values do not
matter to the program and so may differ from the server's.
Whatever goes wrong here, the caller falls back to a plain exec, which also reports the error.
"""

import asyncio
import contextlib
import errno
import hashlib
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from dataclasses import astuple
from functools import cache
from pathlib import Path

from forge.embedded.process import seccomp, wire
from forge.embedded.process.kernel import linux
from forge.embedded.process.surroundings import environ
from praxis_frozen import Frozen

_SERVER = Path(__file__).with_name("fork_server.py")
_READ_AT_START = ("PYTHON", "LD_", "GLIBC_", "LOCPATH", "TZ", "OPENSSL_")
"""Prefixes of the environment variables that Python and C libraries read only at start-up.

Setting such a variable in a process that was forked from a running interpreter would have no effect.
"""

_IMPORT_S = 20.0
"""The seconds that a start waits for the fork server's imports.

This must stay below the timeout of the supervisor's clients.
"""

_RESPONSE_S = 10.0


class ForkServer(Frozen):
    """The command and environment of a fork server, which imports a Python program once and forks it.

    Within a lab, processes with equal values share one server.
    """

    python: str
    arguments: list[str]
    env: dict[str, str]


def find_server(program: str, env: Mapping[str, str]) -> ForkServer | None:
    """Return the settings of the fork server that can start *program*, or None if it needs a plain exec.

    The program must be a script of this interpreter that has opted in to preloading. *env* must not set a
    variable that is only read at start-up, such as PYTHONPATH, unless the server gets it too, as with TZ.
    """
    common = environ.common(env)
    if any(name.startswith(_READ_AT_START) and name not in common for name in env):
        return None
    try:
        os.close(linux.pidfd_open(os.getpid()))
        if not Path(program).is_file() or not os.access(program, os.X_OK):
            return None
        with Path(program).open("rb") as file:
            line = os.fsdecode(file.readline(256))
        python = Path(line[2:].strip())
        if (
            line[:2] != "#!"
            or python.parent != Path(sys.executable).parent
            or not python.samefile(sys.executable)
        ):
            return None
    except OSError, ValueError:
        return None
    return ForkServer(str(python), [program, *words], common) if (words := _declared(program)) else None


@cache
def _declared(program: str) -> list[str]:
    # This import is slow, and most supervisors run no Python script.
    from importlib.metadata import entry_points

    group = f"praxis_forge.preload.{Path(program).name.replace('-', '_')}"
    entries = entry_points(group=group)
    return [word for entry in entries for word in (entry.module, *(f"-{name}" for name in entry.extras))]


class Fork:
    """A process that is started through a fork server.

    Once `ready` is done and `start` has succeeded, it acts as a Popen.
    """

    def __init__(self, lab: str, server: ForkServer) -> None:
        self.server = server
        self.pid = 0
        self.listener: int | None = None
        self.returncode: int | None = None
        self._loop = asyncio.get_running_loop()
        self.ready: asyncio.Future[None] = self._loop.create_future()
        self._peer = socket.socket(socket.AF_UNIX)
        self._timer = self._loop.call_later(_IMPORT_S, self.close)
        try:
            self._connect(lab)
            self._loop.add_reader(self._peer.fileno(), self._settle)
        except OSError, ValueError:  # ValueError: a NUL byte in the environment
            self.close()

    def _connect(self, lab: str) -> None:
        """Connect to the fork server, starting it first if its abstract socket address is free.

        If several clients race, the one that binds the address starts the server.
        """
        key = json.dumps([lab, astuple(self.server)], sort_keys=True)
        address = f"\0praxis-forge/fork/1/{hashlib.sha256(key.encode()).hexdigest()}"
        self._peer.settimeout(_RESPONSE_S)
        with socket.socket(socket.AF_UNIX) as listener:
            try:
                listener.bind(address)
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                self._peer.connect(address)
            else:
                listener.listen(socket.SOMAXCONN)
                self._peer.connect(address)
                _launch(self.server, listener.fileno())
        # Any user can bind an abstract address. Another user's server must not receive the process's
        # environment, which may hold secrets.
        if wire.peer_of(self._peer)[1] != os.geteuid():
            raise PermissionError

    def _settle(self) -> None:
        if not self.ready.done():
            self._timer.cancel()
            self._loop.remove_reader(self._peer.fileno())
            self.ready.set_result(None)

    def start(
        self,
        argv: Sequence[str],
        env: Mapping[str, str],
        cwd: str,
        groups: list[int] | None,
        output: Sequence[int],
        *,
        filtered: bool = False,
    ) -> bool:
        """Fork the process with *output* as stdout and stderr.

        Returns False if that fails, and the caller must use a plain exec instead.
        """
        job = json.dumps(
            {"arguments": argv[1:], "env": dict(env), "cwd": str(Path(cwd).absolute()), "groups": groups}
            | {"filter": seccomp.__file__ if filtered else None}
        )
        ours, theirs = socket.socketpair()
        with ours, theirs, contextlib.suppress(OSError, ValueError):
            if self.ready.done() and self._peer.recv(1):
                socket.send_fds(self._peer, [b"+"], [*output, theirs.fileno()])
                theirs.close()
                ours.settimeout(_RESPONSE_S)
                ours.sendall(job.encode() + b"\n")
                answer, self.listener = seccomp.receive(ours)
                self.pid = int(answer)
                return True
        self.close()
        return False

    def wait(self) -> int:
        """Have the fork server kill the process if it still runs and reap it, and return its exit code.

        A negative code is the signal that ended the process. If the server has died, the code is that of
        SIGKILL.
        """
        if self.returncode is None:
            self.returncode = -signal.SIGKILL
            with self._peer, contextlib.suppress(OSError, ValueError):
                self._peer.shutdown(socket.SHUT_WR)
                self.returncode = int(self._peer.recv(32))
                self._peer.recv(1)  # EOF: a server without clients has exited
        return self.returncode

    def kill(self) -> None:
        self.wait()

    def close(self) -> None:
        self._settle()
        self._peer.close()


def _launch(server: ForkServer, listener: int) -> None:
    """Start a fork server that accepts clients on the socket *listener*.

    Its stdout and stderr are a broken pipe. A module that prints on import therefore fails there, and the
    program is started with a plain exec, which logs that output.
    """
    reader, writer = os.pipe()
    os.close(reader)
    try:
        popen = subprocess.Popen(
            [server.python, "-P", str(_SERVER), str(listener), *server.arguments],
            env=server.env,
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=writer,
            stderr=writer,
            pass_fds=[listener],
            start_new_session=True,
        )
    finally:
        os.close(writer)
    threading.Thread(target=popen.wait, name=f"wait-{popen.pid}", daemon=True).start()
