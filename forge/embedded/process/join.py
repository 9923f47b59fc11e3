"""Run a `service exec` command in a service whose supervisor is from Forge 0.5.0 or earlier.

    join.py SUPERVISOR_FOLDER PROTOCOL SERVICE PROGRAM ARGV...

Such a supervisor cannot serve exec_client.py. This file imports nothing of Forge, because it starts before
every `service exec`.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import runpy
import signal
import socket
import struct
import sys

_PR_SET_PTRACER = 0x59616D61


def _join(folder: str, protocol: str, service: str) -> None:
    """Install the seccomp filter, and hand its listener to the supervisor.

    This connects first, because a filtered `connect` would wait for an answer that nobody can give yet.
    """
    seccomp = runpy.run_path(f"{__file__.rpartition('/')[0]}/seccomp.py")
    directory = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    with socket.socket(socket.AF_UNIX) as supervisor, supervisor.makefile("rb") as answers:
        supervisor.connect(f"/proc/self/fd/{directory}/socket")
        pid = struct.unpack("3i", supervisor.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
        # Under Yama, as on Ubuntu, the supervisor needs our permission to inspect us, because we are not its
        # descendant.
        ctypes.CDLL(None).prctl(_PR_SET_PTRACER, *map(ctypes.c_ulong, (pid, 0, 0, 0)))
        request = {"protocol": int(protocol), "op": "adopt", "name": service, "pid": os.getpid()}
        request["fd"] = seccomp["enter"]()
        supervisor.sendall(json.dumps(request).encode() + b"\n")
        if "ok" not in json.loads(answers.readline() or b"{}"):
            raise OSError("its supervisor refused")


def main(folder: str, protocol: str, service: str, program: str, *argv: str) -> None:
    with open("/proc/self/environ", "rb") as file:  # noqa: PTH123 - Python may have added to os.environ
        variables = [entry.partition(b"=") for entry in file.read().split(b"\0") if entry]
    try:
        _join(folder, protocol, service)
        for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, which a program would inherit
            with contextlib.suppress(OSError):
                signal.signal(number, signal.SIG_DFL)
        os.execve(program, argv, {name: value for name, _, value in variables})  # noqa: S606 - the user's command
    except OSError as error:
        sys.stderr.write(f"cannot run {argv[0]!r} in service {service!r}: {error}\n")
        sys.exit(126)


if __name__ == "__main__":
    main(*sys.argv[1:])
