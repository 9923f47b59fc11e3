"""A seccomp filter that hands a process's socket calls and `uname` to the supervisor.

It covers `connect`, `bind`, and the send and receive calls that can carry an address. See seccomp_unotify(2).
This needs no privilege, and applies to every descendant, whatever its language or C library. A fork server
loads this file by its path, so it imports nothing of Forge.
"""

import ctypes
import errno
import os
import socket
import struct
from typing import NamedTuple


class Syscalls(NamedTuple):
    """The numbers that the seccomp filter needs for one CPU architecture: its AUDIT_ARCH and system calls."""

    architecture: int
    seccomp: int
    connect: int
    sendto: int
    sendmsg: int
    sendmmsg: int
    bind: int
    recvfrom: int
    recvmsg: int
    uname: int


_GENERIC = (277, 203, 206, 211, 269, 200, 207, 212, 160)
_MACHINES = {
    "x86_64": Syscalls(0xC000003E, 317, 42, 44, 46, 307, 49, 45, 47, 63),
    "aarch64": Syscalls(0xC00000B7, *_GENERIC),
    "riscv64": Syscalls(0xC00000F3, *_GENERIC),
}
SYSCALLS = _MACHINES.get(os.uname().machine) if ctypes.sizeof(ctypes.c_void_p) == 8 else None

_LOAD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06
_ALLOW, _NOTIFY = 0x7FFF0000, 0x7FC00000
_NUMBER, _ARCHITECTURE, _ARGUMENTS = 0, 4, 16
"""Offsets in struct seccomp_data."""

_SET_MODE_FILTER = 1
_SPEC_ALLOW, _NEW_LISTENER, _WAIT_KILLABLE_RECV = 4, 8, 32
_PR_SET_NO_NEW_PRIVS = 38
_HAND_OVER = 0x4884
"""A combination of `sendmsg` flags that the seccomp filter lets through without interception.

A child uses it to send its seccomp listener to the supervisor, which cannot answer intercepted calls before
it has that listener. The flags are exactly MSG_NOSIGNAL, MSG_CONFIRM, MSG_EOR and MSG_DONTROUTE.
"""

_libc = ctypes.CDLL(None, use_errno=True)


def _program(calls: Syscalls) -> bytes:
    """Assemble the classic BPF program that reports the calls with an address to the supervisor.

    In the table, a jump has two labels: where to go if the value is equal, and where if it is not.
    """
    lines: list[tuple[str, int, int, str, str]] = [
        ("", _LOAD, _ARCHITECTURE, "", ""),
        ("", _JUMP_IF_EQUAL, calls.architecture, "", "allow"),
        ("", _LOAD, _NUMBER, "", ""),
        ("", _JUMP_IF_EQUAL, calls.connect, "notify", ""),
        ("", _JUMP_IF_EQUAL, calls.sendmmsg, "notify", ""),
        ("", _JUMP_IF_EQUAL, calls.bind, "notify", ""),
        ("", _JUMP_IF_EQUAL, calls.uname, "notify", ""),
        ("", _JUMP_IF_EQUAL, calls.recvmsg, "notify", ""),
        ("", _JUMP_IF_EQUAL, calls.recvfrom, "address", ""),
        ("", _JUMP_IF_EQUAL, calls.sendmsg, "flags", ""),
        ("", _JUMP_IF_EQUAL, calls.sendto, "", "allow"),
        ("address", _LOAD, _ARGUMENTS + 5 * 8, "", ""),  # its length, which `send` and `recv` leave at 0
        ("", _JUMP_IF_EQUAL, 0, "allow", "notify"),
        ("flags", _LOAD, _ARGUMENTS + 2 * 8, "", ""),
        ("", _JUMP_IF_EQUAL, _HAND_OVER, "allow", "notify"),
        ("notify", _RETURN, _NOTIFY, "", ""),
        ("allow", _RETURN, _ALLOW, "", ""),
    ]
    positions = {line[0]: index for index, line in enumerate(lines)}
    program = b""
    for index, (_, code, value, *targets) in enumerate(lines):
        offsets = [positions[target] - index - 1 if target else 0 for target in targets]
        program += struct.pack("HBBI", code, *offsets, value)
    return program


def enter() -> int:
    """Install the seccomp filter in this process, and return its listener descriptor. Raises OSError."""
    if SYSCALLS is None:
        raise OSError(errno.ENOSYS, f"not implemented for {os.uname().machine}")
    program = _program(SYSCALLS)
    instructions = ctypes.create_string_buffer(program)
    header = struct.pack("HP", len(program) // 8, ctypes.addressof(instructions))
    flags = _SPEC_ALLOW | _NEW_LISTENER | _WAIT_KILLABLE_RECV
    code = 0
    for _ in range(3):
        listener: int = _libc.syscall(
            *map(ctypes.c_long, (SYSCALLS.seccomp, _SET_MODE_FILTER, flags)), header
        )
        if listener >= 0:
            return listener
        code = ctypes.get_errno()
        # An unprivileged process may install a filter only after it has given up gaining privileges through
        # setuid programs.
        if code == errno.EACCES:
            _libc.prctl(_PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
        elif code == errno.EINVAL:
            # Kernels before Linux 5.19 do not know this flag.
            flags &= ~_WAIT_KILLABLE_RECV
    raise OSError(code, os.strerror(code))


def enter_and_tell(channel: socket.socket, message: bytes) -> None:
    """Install the seccomp filter, and send *message* over *channel* with the listener's descriptor.

    If the kernel refuses the filter, only the message is sent.
    """
    try:
        listener = enter()
    except OSError:
        channel.sendall(message)
        return
    channel.sendmsg(
        [message], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", listener))], _HAND_OVER
    )
    os.close(listener)


def receive(channel: socket.socket) -> tuple[bytes, int | None]:
    """Receive a child's message and its seccomp listener's descriptor, which is None without a filter."""
    message, descriptors, _, _ = socket.recv_fds(channel, 32, 1)
    if not descriptors:
        return message, None
    os.set_inheritable(descriptors[0], False)  # noqa: FBT003 - positional only
    return message, descriptors[0]
