"""The client of `service exec`, which has the supervisor run a command in a service, like `docker exec`.

    exec_client.py SUPERVISOR_FOLDER PROTOCOL SERVICE PROGRAM ARGV...

The command gets this process's streams, environment, folder and signals. This file imports nothing of Forge,
because it starts before every `service exec`.
"""

import contextlib
import ctypes
import json
import os
import select
import signal
import socket
import struct
import sys
import termios
import tty
from pathlib import Path

_PR_SET_PTRACER = 0x59616D61
_PASSED_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
_BUFFER = 1024
_CANNOT_RUN = 126


def main(folder: str, protocol: str, service: str, program: str, *argv: str) -> int:
    request = {
        "protocol": int(protocol),
        "op": "exec",
        "name": service,
        "program": program,
        "argv": argv,
        "env": _environment(),
        "cwd": str(Path.cwd()),
        "umask": os.umask(0),
        "pid": os.getpid(),
    }
    try:
        code = _run(folder, request)
    except OSError as error:
        sys.stderr.write(f"cannot run {argv[0]!r} in service {service!r}: {error}\n")
        return _CANNOT_RUN
    return code if code >= 0 else 128 - code


def _environment() -> dict[str, str]:
    """Return the environment with which this process started.

    It is read from /proc, because Python may have added to os.environ.
    """
    entries = os.fsdecode(Path("/proc/self/environ").read_bytes()).split("\0")
    return dict(entry.split("=", 1) for entry in entries if "=" in entry)


def _run(folder: str, request: dict[str, object]) -> int:
    supervisor = socket.socket(socket.AF_UNIX)
    supervisor.connect(f"/proc/self/fd/{os.open(folder, os.O_RDONLY | os.O_DIRECTORY)}/socket")
    pid = struct.unpack("3i", supervisor.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
    # The supervisor copies our streams with pidfd_getfd. Under Yama, as on Ubuntu, it needs our permission
    # for that, because we are not its descendant.
    ctypes.CDLL(None).prctl(_PR_SET_PTRACER, *map(ctypes.c_ulong, (pid, 0, 0, 0)))
    streams = [0, 1, 2]
    terminal = None
    # A shell needs a controlling terminal for job control, and ours belongs to another session. So the
    # command gets a new pseudo-terminal.
    if _is_interactive():
        terminal, theirs = os.openpty()
        termios.tcsetattr(theirs, termios.TCSANOW, termios.tcgetattr(0))
        _resize(terminal)
        streams = [theirs if os.isatty(stream) else stream for stream in streams]
    request |= {"streams": streams, "terminal": terminal is not None}
    supervisor.sendall(json.dumps(request).encode() + b"\n")
    for number in _PASSED_SIGNALS:
        signal.signal(number, lambda received, _: supervisor.send(bytes([received])))
    if terminal is not None:
        _mirror(terminal, supervisor)
    answer = json.loads(supervisor.makefile("rb").readline() or b"{}")
    if "ok" not in answer:
        raise OSError(answer["error"]["why"] if answer else "its supervisor has exited")
    return int(answer["ok"])


def _is_interactive() -> bool:
    with contextlib.suppress(OSError):
        return os.isatty(1) and os.tcgetpgrp(0) == os.getpgrp()
    return False


def _resize(terminal: int) -> None:
    termios.tcsetwinsize(terminal, termios.tcgetwinsize(0))


def _mirror(terminal: int, supervisor: socket.socket) -> None:
    """Copy input and output between our terminal and the command's pseudo-terminal, until it exits.

    The supervisor's response signals the exit.
    """
    signal.signal(signal.SIGWINCH, lambda *_: _resize(terminal))
    settings = termios.tcgetattr(0)
    tty.setraw(0, termios.TCSANOW)
    os.set_blocking(terminal, False)
    typed = b""
    try:
        while True:
            sources = [terminal, supervisor.fileno(), *([] if typed else [0])]
            readable, writable, _ = select.select(sources, [terminal] if typed else [], [])
            if writable:
                typed = typed[os.write(terminal, typed) :]
            if 0 in readable:
                typed = os.read(0, _BUFFER)
                if not typed:
                    raise OSError("the terminal has closed")
            if terminal in readable:
                sys.stdout.buffer.write(os.read(terminal, _BUFFER))
                sys.stdout.buffer.flush()
            elif supervisor.fileno() in readable:
                return
    finally:
        with contextlib.suppress(termios.error):
            termios.tcsetattr(0, termios.TCSADRAIN, settings)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
