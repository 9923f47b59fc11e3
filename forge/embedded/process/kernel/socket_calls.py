"""Read and answer the socket calls that the filter of seccomp.py reports."""

import contextlib
import ctypes
import errno
import fcntl
import functools
import os
import re
import socket
import struct
import subprocess
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any

from forge.embedded.process import seccomp
from forge.embedded.process.kernel import linux, procfs, sockaddr
from praxis_frozen import Frozen

type Address = tuple[str, int]

FOREIGN_LISTENER = (
    "another program's seccomp listener covers this process, "
    "as under WSL2's mirrored networking (set networkingMode=nat in .wslconfig)"
)

_RECEIVE, _SEND, _IS_VALID = 0xC0502100, 0xC0182101, 0x80082102
_NOTIFICATION = struct.Struct("=QI4x i12x6Q")  # seccomp_notif: id, thread, system call, arguments
_RESPONSE = struct.Struct("=QqiI")  # seccomp_notif_resp: id, value, error, flags
_CONTINUE = 1
_MESSAGE = struct.Struct("=QI4xQQQQ8x")  # msghdr: name, iovec and control, each with its length
_CONTROL = struct.Struct("=Qii")  # cmsghdr
_BATCH_ENTRY = _MESSAGE.size + 8  # mmsghdr
_MAX_PARTS = 1024
_MAX_DATAGRAM = 65_536
_MESSAGE_NAME_LENGTH, _MESSAGE_CONTROL_LENGTH = 8, 40  # offsets in msghdr; its flags follow the second
_UTSNAME = struct.Struct("65s" * 6)
_NAMES = {number: name for name, number in seccomp.SYSCALLS._asdict().items()} if seccomp.SYSCALLS else {}

_libc = ctypes.CDLL(None, use_errno=True)


class Message(Frozen):
    """One message of an intercepted send call.

    `to` is its destination, if it has one. `parts` returns where its data lies in the caller's memory, and
    `control` is where its control data lies, each as (pointer, length).
    """

    to: Address | None
    parts: Callable[[], list[tuple[int, int]]]
    control: tuple[int, int] = (0, 0)


class SocketCall:
    """An intercepted system call, whose thread waits for the supervisor's answer.

    Reading its arguments raises OSError if the kernel does not allow that.
    """

    def __init__(self, listener: int) -> None:
        notification = bytearray(_NOTIFICATION.size)
        fcntl.ioctl(listener, _RECEIVE, notification)
        self._listener = listener
        self._id, self._thread, self._number, *self._arguments = _NOTIFICATION.unpack(notification)
        self.name = _NAMES[self._number]

    def address(self) -> Address | None:
        """Return the IP address and port of an intercepted `connect` or `bind`, or None if it is not IP."""
        return self._address(self._arguments[1], self._arguments[2])

    def path(self) -> str | None:
        """The Unix socket path of a `connect`, or None for another address family."""
        return sockaddr.parse_path(self._raw_address(self._arguments[1], self._arguments[2]))

    def inode(self) -> int:
        """The inode of the caller's socket, which is cheaper to get than a copy of the socket."""
        return Path(f"/proc/{self._thread}/fd/{self._arguments[0] & 0x7FFFFFFF}").stat().st_ino

    @property
    def receive_flags(self) -> int:
        flags: int = self._arguments[3 if self.name == "recvfrom" else 2]
        return flags & 0x7FFFFFFF

    def messages(self) -> list[Message]:
        """The messages of a `sendto`, `sendmsg` or `sendmmsg`."""
        _, pointer, length, _, name, name_length = self._arguments
        if self.name == "sendto":
            return [Message(self._address(name, name_length), lambda: [(pointer, length)])]
        count = 1 if self.name == "sendmsg" else min(length & 0xFFFFFFFF, _MAX_PARTS)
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
        """Return a copy of the caller's socket.

        It shares the caller's flags, so its timeout must not be set.
        """
        number = self._arguments[0] & 0x7FFFFFFF
        try:
            descriptor = take_descriptor(self._thread, number)
        except OSError:
            # pidfd_open takes only the ID of a process, which is that of its first thread. The call came from
            # another thread.
            status = procfs.read(f"/proc/{self._thread}/status")
            process = int(status.partition(b"\nTgid:")[2].partition(b"\n")[0] or self._thread)
            descriptor = take_descriptor(process, number)
        try:
            self._require_waiting()
            # Without `proto`, Python would make another system call to ask for the socket's protocol.
            return socket.socket(proto=0, fileno=descriptor)
        except OSError:
            os.close(descriptor)
            raise

    def is_interrupted(self, signals: Collection[int] = range(1, 65)) -> bool:
        """Whether the thread that made the call has stopped waiting, or has one of *signals* pending."""
        try:
            self._require_waiting()
        except OSError:
            return True
        status = procfs.read(f"/proc/{self._thread}/status")
        masks = re.findall(rb"\n(?:SigPnd|ShdPnd|SigBlk):\s*(\w+)", status)
        if not masks:
            return True
        of_thread, of_process, blocked = (int(mask, 16) for mask in masks)
        pending = (of_thread | of_process) & ~blocked
        return any(pending >> (number - 1) & 1 for number in signals)

    def own_listener(self) -> int:
        """Give the call a copy of the listener's descriptor, which the caller must close. Raises OSError.

        The original is closed when its last process exits, and its number may then be reused.
        """
        self._listener = os.dup(self._listener)
        return self._listener

    def proceed(self) -> None:
        """Let the kernel execute the intercepted system call unchanged."""
        self._answer(0, 0, _CONTINUE)

    def finish(self, error: int) -> None:
        """Answer the intercepted system call with the errno *error*, or 0, instead of executing it."""
        self._answer(0, -error, 0)

    def finish_first(self, size: int) -> None:
        """Answer an intercepted send call, reporting that its first message was sent with *size* bytes.

        The other messages of a `sendmmsg` count as not sent, so the caller sends them again.
        """
        if self.name == "sendmmsg":
            self._write(self._arguments[1] + _MESSAGE.size, struct.pack("I", size))
            size = 1
        self._answer(size, 0, 0)

    def finish_receive(self, data: bytes, source: bytes) -> None:
        """End a `recvfrom` or `recvmsg` with a datagram, and the sockaddr of its *source*."""
        _, pointer, length, _, name, name_length_at = self._arguments
        parts = [(pointer, length)]
        if self.name == "recvmsg":
            name = _MESSAGE.unpack(self._read(pointer, _MESSAGE.size))[0]
            name_length_at = pointer + _MESSAGE_NAME_LENGTH
            parts = self._message(pointer).parts()
        copied = 0
        for start, size in parts:
            piece = data[copied : copied + size]
            self._write(start, piece)
            copied += len(piece)
        if name:
            (room,) = struct.unpack("I", self._read(name_length_at, 4))
            self._write(name, source[:room])
            self._write(name_length_at, struct.pack("I", len(source)))
        if self.name == "recvmsg":
            flags = socket.MSG_TRUNC if copied < len(data) else 0
            self._write(pointer + _MESSAGE_CONTROL_LENGTH, struct.pack("Qi", 0, flags))
        self._answer(len(data) if self.receive_flags & socket.MSG_TRUNC else copied, 0, 0)

    def finish_uname(self, hostname: str) -> None:
        """End a `uname` with this machine's values, except for the host name."""
        system, _, release, version, machine = os.uname()
        fields = (system, hostname[:64], release, version, machine, "(none)")
        self._write(self._arguments[0], _UTSNAME.pack(*map(os.fsencode, fields)))
        self.finish(0)

    def _answer(self, value: int, error: int, flags: int) -> None:
        with contextlib.suppress(FileNotFoundError):  # the caller was killed or interrupted
            fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(self._id, value, error, flags))

    def _message(self, pointer: int) -> Message:
        name, name_length, vector, count, *control = _MESSAGE.unpack(self._read(pointer, _MESSAGE.size))

        def parts() -> list[tuple[int, int]]:
            return list(struct.iter_unpack("=QQ", self._read(vector, 16 * min(count, _MAX_PARTS))))

        return Message(self._address(name, name_length), parts, (control[0], control[1]))

    def _address(self, pointer: int, length: int) -> Address | None:
        return sockaddr.parse(self._raw_address(pointer, length))

    def _raw_address(self, pointer: int, length: int) -> bytes:
        return self._read(pointer, min(length & 0xFFFFFFFF, sockaddr.MAX_SIZE)) if pointer else b""

    def _require_waiting(self) -> None:
        """Raise OSError if the caller no longer waits, because its PID or memory may have been reused."""
        fcntl.ioctl(self._listener, _IS_VALID, struct.pack("Q", self._id))

    def _write(self, pointer: int, data: bytes) -> None:
        self._require_waiting()
        self._copy(_libc.process_vm_writev, ctypes.create_string_buffer(data, len(data)), pointer)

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
    """Return why this machine cannot intercept socket calls, or "". The check uses a child process."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        try:
            with linux.quiet_fork():
                child = subprocess.Popen(
                    ["/bin/sh", "-c", "read _"],
                    stdin=subprocess.PIPE,
                    preexec_fn=functools.partial(_try_filter, theirs),  # noqa: PLW1509 - takes no lock
                )
        except (OSError, subprocess.SubprocessError) as error:
            return f"a trial process does not start: {error}"
        with child:
            code = ours.recv(1)[0]
            if code == errno.EBUSY:
                return FOREIGN_LISTENER
            if code:
                return "the kernel refuses a seccomp filter with user notification"
            try:
                os.close(take_descriptor(child.pid, 0))
            except OSError as error:
                return f"the kernel refuses pidfd_getfd on a child process ({error.strerror})"
    return ""


def _try_filter(channel: socket.socket) -> None:
    """Try to install the seccomp filter in this process, and send the errno, or 0, over *channel*."""
    code = 0
    try:
        seccomp.enter()
    except OSError as error:
        code = error.errno or errno.EINVAL
    channel.sendall(bytes([code]))
