"""Hold a process's blocking `recvfrom` until a datagram arrives, to translate its source address.

While the supervisor holds an intercepted call, neither signals nor the socket's timeout end that call, so the
supervisor watches for both. A timeout is answered with EAGAIN. The call is handed back to the kernel if a
signal is pending, or after 10 seconds on a socket without a timeout.
"""

import asyncio
import contextlib
import errno
import socket
import struct
from collections.abc import Callable

from forge.embedded.process.kernel.socket_calls import SocketCall

_SIGNAL_POLL_S = 0.02
_REPLY_S = 10.0
_TIMEVAL = struct.Struct("ll")


class HeldReceive:
    """An intercepted blocking receive call, which the supervisor answers once a datagram arrives.

    The event loop keeps this object alive until then.

    Args:
        call: A `recvfrom` or `recvmsg` on an empty socket.
        own: A copy of that socket, which this object closes.
        hand_over: Tries to answer the call from the socket, and returns whether it did. Raises OSError.
    """

    def __init__(
        self, call: SocketCall, own: socket.socket, hand_over: Callable[[socket.socket], bool]
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._call = call
        self._own = own
        self._hand_over = hand_over
        seconds, micros = _TIMEVAL.unpack(
            own.getsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, _TIMEVAL.size)
        )
        self._timeout_s = seconds + micros / 1e6
        self._deadline = self._loop.time() + (self._timeout_s or _REPLY_S)
        self._timer = self._loop.call_later(_SIGNAL_POLL_S, self._check)
        self._loop.add_reader(own.fileno(), self._on_readable)

    def _on_readable(self) -> None:
        is_answered = False
        with contextlib.suppress(OSError):  # another thread took the datagram, or the socket was shut down
            is_answered = not self._call.is_interrupted() and self._hand_over(self._own)
        self._end(None if is_answered else self._call.proceed)

    def _check(self) -> None:
        is_late = self._loop.time() >= self._deadline
        if is_late and self._timeout_s:
            self._end(lambda: self._call.finish(errno.EAGAIN))
        elif is_late or self._call.is_interrupted():
            self._end(self._call.proceed)
        else:
            self._timer = self._loop.call_later(_SIGNAL_POLL_S, self._check)

    def _end(self, answer: Callable[[], None] | None) -> None:
        self._timer.cancel()
        self._loop.remove_reader(self._own.fileno())
        self._own.close()
        if answer is not None:
            with contextlib.suppress(OSError):  # its process has exited
                answer()
