"""Read and answer the socket calls that the filter of seccomp.py reports."""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import functools
import os
import socket
import struct
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from forge.embedded.process import linux, procfs, seccomp

Address = tuple[str, int]

_RECEIVE, _SEND, _IS_VALID = 0xC0502100, 0xC0182101, 0x80082102
_NOTIFICATION = struct.Struct("=QI4x i12x6Q")  # seccomp_notif: id, thread, system call, arguments
_RESPONSE = struct.Struct("=QqiI")  # seccomp_notif_resp: id, value, error, flags
_CONTINUE = 1
_MESSAGE = struct.Struct("=QI4xQQQQ8x")  # msghdr: name, iovec and control, each with its length
_CONTROL = struct.Struct("=Qii")  # cmsghdr
_BATCH_ENTRY = _MESSAGE.size + 8  # mmsghdr
_MAX_PARTS = 1024
_MAX_DATAGRAM = 65_536
_MAPPED = bytes(10) + b"\xff\xff"

_libc = ctypes.CDLL(None, use_errno=True)


@dataclass(frozen=True, slots=True)
class Message:
    """Where the parts of one message are in the caller's memory, as (address, length)."""

    to: Address | None
    parts: Callable[[], list[tuple[int, int]]]
    control: tuple[int, int] = (0, 0)


class SocketCall:
    """A system call whose thread waits for an answer. Reading it raises OSError if that is not allowed."""

    def __init__(self, listener: int) -> None:
        notification = bytearray(_NOTIFICATION.size)
        fcntl.ioctl(listener, _RECEIVE, notification)
        self._listener = listener
        self._id, self._thread, self._number, *self._arguments = _NOTIFICATION.unpack(notification)

    @property
    def is_connect(self) -> bool:
        return seccomp.SYSCALLS is not None and self._number == seccomp.SYSCALLS.connect

    def destination(self) -> Address | None:
        """The address of a `connect`, if it is IPv4 or `::1`."""
        return self._address(self._arguments[1], self._arguments[2])

    def messages(self) -> list[Message]:
        """The messages of a `sendto`, `sendmsg` or `sendmmsg`."""
        _, pointer, length, _, name, name_length = self._arguments
        if seccomp.SYSCALLS is None or self._number == seccomp.SYSCALLS.sendto:
            return [Message(self._address(name, name_length), lambda: [(pointer, length)])]
        count = 1 if self._number == seccomp.SYSCALLS.sendmsg else min(length & 0xFFFFFFFF, _MAX_PARTS)
        return [self._message(pointer + index * _BATCH_ENTRY) for index in range(count)]

    def payload(self, message: Message) -> bytes | None:
        """Copy a message's data. None if it is too long for a datagram."""
        parts = message.parts()
        if sum(length for _, length in parts) >= _MAX_DATAGRAM:
            return None
        return b"".join(self._read(pointer, length) for pointer, length in parts)

    def ancillary(self, message: Message) -> list[tuple[int, int, bytes]]:
        """Copy a message's control data, in the form that `socket.sendmsg` takes."""
        pointer, length = message.control
        data = self._read(pointer, min(length, _MAX_DATAGRAM))
        items = []
        while len(data) >= _CONTROL.size:
            size, level, kind = _CONTROL.unpack_from(data)
            items.append((level, kind, data[_CONTROL.size : size]))
            data = data[socket.CMSG_SPACE(max(0, min(size, len(data)) - _CONTROL.size)) :]
        return items

    def socket(self) -> socket.socket:
        """Return the caller's socket. It shares the caller's flags, so its timeout must not be set."""
        status = procfs.read(f"/proc/{self._thread}/status")
        process = int(status.partition(b"\nTgid:")[2].partition(b"\n")[0] or self._thread)
        descriptor = take_descriptor(process, self._arguments[0] & 0x7FFFFFFF)
        try:
            fcntl.ioctl(self._listener, _IS_VALID, struct.pack("Q", self._id))  # the PID was not reused
            return socket.socket(fileno=descriptor)
        except OSError:
            os.close(descriptor)
            raise

    def proceed(self) -> None:
        """Let the kernel carry the call out."""
        self._answer(0, 0, _CONTINUE)

    def finish(self, error: int) -> None:
        """End a `connect` with an error number, or 0."""
        self._answer(0, -error, 0)

    def finish_first(self, size: int) -> None:
        """Report that the first message was sent. A caller with several sends the others again."""
        if seccomp.SYSCALLS is not None and self._number == seccomp.SYSCALLS.sendmmsg:
            sent = ctypes.create_string_buffer(struct.pack("I", size), 4)
            self._copy(_libc.process_vm_writev, sent, self._arguments[1] + _MESSAGE.size)
            size = 1
        self._answer(size, 0, 0)

    def _answer(self, value: int, error: int, flags: int) -> None:
        with contextlib.suppress(FileNotFoundError):  # the caller was killed or interrupted
            fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(self._id, value, error, flags))

    def _message(self, pointer: int) -> Message:
        name, name_length, vector, count, *control = _MESSAGE.unpack(self._read(pointer, _MESSAGE.size))

        def parts() -> list[tuple[int, int]]:
            return list(struct.iter_unpack("=QQ", self._read(vector, 16 * min(count, _MAX_PARTS))))

        return Message(self._address(name, name_length), parts, (control[0], control[1]))

    def _address(self, pointer: int, length: int) -> Address | None:
        """Read a sockaddr_in, or a sockaddr_in6 with an IPv4 address or `::1`."""
        raw = self._read(pointer, min(length & 0xFFFFFFFF, 24)) if pointer else b""
        if len(raw) < 8:
            return None
        (family,) = struct.unpack_from("H", raw)
        port = int.from_bytes(raw[2:4], "big")
        if family == socket.AF_INET:
            return socket.inet_ntoa(raw[4:8]), port
        if family == socket.AF_INET6 and len(raw) == 24 and raw[8:20] == _MAPPED:
            return socket.inet_ntoa(raw[20:]), port
        if family == socket.AF_INET6 and raw[8:] == socket.inet_pton(family, "::1"):
            return "::1", port
        return None

    def _read(self, pointer: int, length: int) -> bytes:
        if not length:
            return b""
        buffer = ctypes.create_string_buffer(length)
        self._copy(_libc.process_vm_readv, buffer, pointer)
        return buffer.raw

    def _copy(self, function: Any, buffer: ctypes.Array[ctypes.c_char], pointer: int) -> None:
        ours = struct.pack("PN", ctypes.addressof(buffer), len(buffer))
        theirs = struct.pack("PN", pointer, len(buffer))
        one = ctypes.c_ulong(1)
        if function(self._thread, ours, one, theirs, one, ctypes.c_ulong(0)) < 0:
            code = ctypes.get_errno()
            raise OSError(code, os.strerror(code))


def take_descriptor(pid: int, number: int) -> int:
    """Duplicate a descriptor of another process. Raises OSError."""
    pidfd = linux.pidfd_open(pid)
    try:
        return linux.pidfd_getfd(pidfd, number)
    finally:
        os.close(pidfd)


@functools.cache
def why_unsupported() -> str:
    """Return what this machine forbids of all this, or "". It tries it on a child process."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        try:
            with linux.quiet_fork():
                child = subprocess.Popen(
                    ["/bin/sh", "-c", "read _"],
                    stdin=subprocess.PIPE,
                    preexec_fn=functools.partial(seccomp.enter_and_tell, theirs, b"+"),  # noqa: PLW1509 - takes no lock
                )
        except (OSError, subprocess.SubprocessError) as error:
            return f"a trial process does not start: {error}"
        with child:
            listener = seccomp.receive(ours)[1]
            if listener is None:
                return "the kernel refuses a seccomp filter with user notification"
            os.close(listener)
            try:
                os.close(take_descriptor(child.pid, 0))
            except OSError as error:
                return f"the kernel refuses pidfd_getfd on a child process ({error.strerror})"
    return ""
