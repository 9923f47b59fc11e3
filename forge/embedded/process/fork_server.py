"""Import a Python program's modules once, and fork its processes.

    fork_server.py FD PROGRAM MODULE... [-VARIABLE...]

Each connection to the listening socket FD stands for one process:

1. The server sends a byte once it has imported the modules.
2. The client sends a byte with three descriptors: stdout, stderr and a private channel.
3. The server forks. The child reads its argv, environment and directory from the channel and answers with its
   PID and the listener of its filter, if it has one, or exits to decline. The server never reads the
   channel, so no later child inherits a secret.
4. When the client stops sending or dies, the server kills the process group and sends the exit code.

The server exits with its last connection. It imports nothing of Forge, which its children would inherit.
"""

import contextlib
import ctypes
import gc
import importlib
import json
import os
import random
import runpy
import select
import signal
import socket
import struct
import sys
import time
from pathlib import Path
from typing import Any

_PR_SET_CHILD_SUBREAPER = 36
_IMPORT_TIMEOUT_S = 60
_PR_SET_PDEATHSIG, _PR_SET_NAME, _PR_SET_MM, _PR_SET_MM_MAP = 1, 15, 35, 14
_libc = ctypes.CDLL(None)
_libc.sbrk.restype = _libc.malloc.restype = ctypes.c_void_p


class Imports:
    """Import *modules* in the fork server, and record what a forked child must check or reset.

    That is the source files, the environment variables that were read, and the random generators that were
    created. Exits if an import leaves a thread or an open file, or changes the environment.
    """

    def __init__(self, modules: list[str], ignored: list[str]) -> None:
        self._started_ns = time.time_ns()
        self._variables: dict[str, str | None] = {}
        self._unseeded: dict[random.Random, bool] = {}
        plain_seed = random.Random.seed
        variables, outer, plain, held = self._variables, dict(os.environ), type(os.environ), _resources()

        def record(environ: os._Environ[str], name: str) -> str:
            if name not in ignored:
                variables[name] = outer.get(name)
            return plain.__getitem__(environ, name)

        def seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
            plain_seed(generator, a, version)
            self._unseeded[generator] = a is None

        random.Random.seed = seed  # type: ignore[assignment]
        os.environ.__class__ = type("Recording", (plain,), {"__getitem__": record})
        for module in modules:
            importlib.import_module(module)
        os.environ.__class__ = plain
        random.Random.seed = plain_seed  # type: ignore[method-assign]
        if _resources() != held or os.environ != outer:
            sys.exit("an import left a thread or an open file, or changed the environment")
        files = (getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values()))
        self._files = {file: _version(file) for file in files if file}

    def are_current(self) -> bool:
        """Whether every imported file is unchanged since before the imports began."""
        return all(_version(file) == was and was[0] < self._started_ns for file, was in self._files.items())

    def renew_randomness(self) -> None:
        """Reseed the unseeded random generators and replace the multiprocessing key, in a forked child.

        After a fork, Python reseeds only the global generator, so all children would draw the same numbers
        from the others.
        """
        for generator in filter(self._unseeded.get, self._unseeded):
            generator.seed()
        if module := sys.modules.get("multiprocessing.process"):
            module.current_process().authkey = os.urandom(32)

    def matches_env(self, env: dict[str, str]) -> bool:
        """Whether *env* has the same values as the server for each variable that the imports read."""
        return all(env.get(name) == value for name, value in self._variables.items())


def _resources() -> list[int]:
    return [len(list(Path("/proc/self", kind).iterdir())) for kind in ("task", "fd")]


def _version(file: str) -> tuple[int, int]:
    try:
        found = os.stat(file)  # noqa: PTH116 - a thousand calls for each fork
    except OSError:
        return 0, 0
    return found.st_ctime_ns, found.st_ino


def _serve(listener: socket.socket, imports: Imports) -> list[int]:
    """Fork a child for each client's request, and exit when the last client has left.

    Only a forked child returns, with the descriptors that its client sent: stdout, stderr and a private
    channel.
    """
    clients: dict[int, tuple[socket.socket, int]] = {}
    poll = select.poll()
    poll.register(listener)
    while True:
        fd = poll.poll()[0][0]
        if fd == listener.fileno():
            peer, pid = listener.accept()[0], 0
            with contextlib.suppress(OSError):
                if (
                    struct.unpack("3i", peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[1]
                    == os.geteuid()
                ):
                    peer.send(b"+")
                    clients[peer.fileno()] = peer, pid
                    poll.register(peer, select.POLLIN)
                    continue
        else:
            peer, pid = clients[fd]
            if not pid and (given := _receive(peer)):
                if listener.fileno() >= 0 and not imports.are_current():
                    poll.unregister(listener)
                    listener.close()  # frees the address for a server with the new source
                if listener.fileno() >= 0:
                    if (pid := os.fork()) == 0:
                        for each in (listener, *(client for client, _ in clients.values())):
                            each.close()
                        return given
                    clients[fd] = peer, pid
                for each_fd in given:
                    os.close(each_fd)
                continue
            poll.unregister(clients.pop(fd)[0])
        if pid:
            _reap(peer, pid)
        if not clients and not poll.poll(0):
            # The last client waits for its connection to close. Exiting without closing it first ensures that
            # the server is gone by then.
            os._exit(0)
        peer.close()


def _receive(peer: socket.socket) -> list[int]:
    try:
        return socket.recv_fds(peer, 1, 3)[1]
    except OSError:
        return []


def _reap(peer: socket.socket, pid: int) -> None:
    for target in (pid, -pid):
        with contextlib.suppress(OSError):
            os.kill(target, signal.SIGKILL)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    with contextlib.suppress(OSError):
        peer.send(b"%d" % code)


def _become(program: str, imports: Imports, server: int, given: list[int]) -> None:
    """Give a forked child the arguments, environment, directory and output that its client asked for.

    If the preloaded modules do not fit that environment, the child exits before any of the program runs, and
    the client falls back to a plain exec.
    """
    _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    _prctl(_PR_SET_CHILD_SUBREAPER, 1)
    os.setsid()
    with socket.socket(fileno=given[2]) as channel, channel.makefile("rb") as lines:
        job = json.loads(lines.readline())
        # Python sets LC_CTYPE at start-up in the C locale.
        env = job["env"] | {name: os.environ[name] for name in ("LC_CTYPE",) if name in os.environ}
        if os.getppid() != server or not imports.matches_env(env):
            os._exit(1)
        if job["groups"] is not None:
            os.setgroups(job["groups"])
        os.chdir(job["cwd"])
        imports.renew_randomness()
        os.environ.clear()
        os.environ.update(env)
        sys.argv[:] = program, *job["arguments"]
        sys.orig_argv[1:] = sys.argv
        _show_in_proc(sys.orig_argv, job["env"])
        _prctl(_PR_SET_NAME, os.fsencode(Path(program).name))
        for stream, fd in enumerate(given[:2], 1):
            os.dup2(fd, stream)
            os.close(fd)
        if job.get("filter"):
            runpy.run_path(job["filter"])["enter_and_tell"](channel, b"%d\n" % os.getpid())
        else:
            channel.sendall(b"%d\n" % os.getpid())


def _show_in_proc(argv: list[str], env: dict[str, str]) -> None:
    """Set /proc/self/cmdline and environ, by which `ps` and supervisors recognise a process."""
    bounds: list[int] = []
    for words in (argv, [f"{name}={value}" for name, value in env.items()]):
        data = b"".join(os.fsencode(word) + b"\0" for word in words)
        if data.count(0) != len(words):
            raise ValueError("embedded null byte")
        start = ctypes.memmove(_libc.malloc(ctypes.c_size_t(len(data) + 1)), data, len(data))
        bounds += start, start + len(data)
    stat = [b"", b"", b"", *Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()]  # as in proc(5)
    segments = [int(stat[field]) for field in (26, 27, 45, 46, 47)]
    layout = struct.pack("11QPIi", *segments, _libc.sbrk(ctypes.c_long(0)), int(stat[28]), *bounds, 0, 0, -1)
    _prctl(_PR_SET_MM, _PR_SET_MM_MAP, layout, len(layout))


def _prctl(option: int, *arguments: int | bytes) -> None:
    padded = (*arguments, 0, 0, 0)[:4]
    if _libc.prctl(option, *(ctypes.c_ulong(each) if isinstance(each, int) else each for each in padded)):
        raise OSError(f"prctl {option} failed")


def main() -> None:
    listener, program, server = socket.socket(fileno=int(sys.argv[1])), sys.argv[2], os.getpid()
    # Some kernels refuse PR_SET_MM_MAP, which every child needs. Trying it first makes the server fail before
    # it spends time on the imports.
    _show_in_proc(sys.orig_argv, dict(os.environ))
    sys.path.insert(0, str(Path(program).resolve().parent))
    signal.alarm(_IMPORT_TIMEOUT_S)
    gc.disable()
    words = sys.argv[3:]
    imports = Imports([w for w in words if w[0] != "-"], [w[1:] for w in words if w[0] == "-"])
    # A garbage collection in a child would write to every imported object, and so copy the memory pages that
    # the children share.
    gc.freeze()
    gc.enable()
    signal.alarm(0)
    given = _serve(listener, imports)
    try:
        _become(program, imports, server, given)
    except OSError, ValueError:
        os._exit(1)
    runpy.run_path(program, run_name="__main__")


if __name__ == "__main__":
    main()
