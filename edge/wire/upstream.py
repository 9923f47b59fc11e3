"""One connection to an upstream endpoint: idle in its pool, or carrying one exchange.

It moves bytes and tells its exchange; what they mean for the request is decided in forward.py.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import TYPE_CHECKING, cast

from edge.wire.faults import Cause
from edge.wire.pool import Cluster, Endpoint
from edge.wire.request_parser import SCRATCH, SCRATCH_BYTES
from edge.wire.response_parser import ReplyReader
from edge.wire.timer_wheel import NEVER, Timer
from edge.wire.transports import unread

if TYPE_CHECKING:
    from edge.wire.engine import Engine


class Carried:
    """The exchange a connection carries; to derive from, as `edge.wire.handler.Handler` is."""

    __slots__ = ()

    def received(self) -> None:
        """The reader took bytes in."""
        raise NotImplementedError

    def lost(self, cause: Cause) -> None:
        """The connection ended before the reply was whole. It is closed and must be dropped."""
        raise NotImplementedError

    def expired(self) -> None:
        """The deadline the exchange had set has passed."""
        raise NotImplementedError


class Upstream(asyncio.Protocol, Timer):
    """used: it has carried a request before. carried: None while it is idle."""

    __slots__ = (
        "_engine",
        "_has_more",
        "_is_large",
        "_unread",
        "carried",
        "cluster",
        "endpoint",
        "reader",
        "transport",
        "used",
    )

    def __init__(self, engine: Engine, cluster: Cluster, endpoint: Endpoint) -> None:
        Timer.__init__(self)
        self._engine = engine
        self.endpoint = endpoint
        self._is_large = self._has_more = False
        self._unread: Callable[[int], object] | None = None
        self.cluster = cluster
        self.carried: Carried | None = None
        self.reader = ReplyReader(endpoint.memory)
        self.transport: asyncio.Transport | None = None
        self.used = False

    def send(self, carried: Carried, method: bytes, head: list[bytes], body: bytes | bytearray) -> None:
        """Write one request, whose head comes in pieces; its reply goes to *carried*. A small one leaves as
        one."""
        self.carried = carried
        transport = self.transport
        if transport is None:
            raise RuntimeError("an upstream connection is used after its end")
        if isinstance(body, bytes) and len(body) <= SCRATCH_BYTES:
            self._is_large = False
            head.append(body)
            transport.write(b"".join(head))
        else:
            self._is_large = True
            transport.write(b"".join(head))
            transport.write(body)
        self.reader.expect(method)  # once the request is on its way: nothing is read before this returns

    def release(self) -> bool:
        """The reply is whole: give this connection back to its pool, if it is certain where the next reply
        would begin and that all of the request has left. Whether it was kept; if not, it is closed and
        dropped."""
        reader, cluster = self.reader, self.cluster
        is_sure = reader.reusable and not reader.excess and not self._holds_more
        if not is_sure or (self._is_large and not self._is_drained):
            self.close()
            cluster.drop(self.endpoint)
            return False
        self.carried = None
        if not cluster.give_back(self.endpoint, self):
            return False
        wheel = self._engine.wheel
        self.used = True
        wheel.arm(self, cluster.caps.idle_s)
        return True

    @property
    def _holds_more(self) -> bool:
        """Something was read behind what the reader has seen, here or in the TLS layer: it would be taken for
        the next reply, and the kernel, which is asked before each use, does not have it any more."""
        if self._has_more or self.cluster.tls is None or self.transport is None:
            return self._has_more
        return bool(self.transport.get_extra_info("unread"))

    @property
    def _is_drained(self) -> bool:
        """An early answer may come while a body is still being sent."""
        return self.transport is not None and self.transport.get_write_buffer_size() == 0

    def is_usable(self) -> bool:
        """Whether it is still open as far as can be told without writing.

        The kernel is asked each time: what it has read since the loop's last turn the loop does not know, and
        a server that ends closes its idle connections all at once.
        """
        transport = self.transport
        if transport is None or transport.is_closing():
            return False
        if self._unread is None:
            self._unread = unread(transport)
        return not self._unread(0)

    def close(self) -> None:
        """End it at once; nothing more is told to anybody."""
        self.carried = None
        self._engine.wheel.forget(self)
        self.reader.close()
        if self.transport is not None:
            self.transport.abort()

    def abandon(self) -> None:
        """The dial was given up, perhaps just after it succeeded: uvloop then closes without telling."""
        self._engine.upstreams.discard(self)
        self.close()

    def pause(self) -> None:
        """Read no more for now: the client does not keep up. Its own time limit stops meanwhile."""
        self.deadline = NEVER
        if self.transport is not None:
            self.transport.pause_reading()

    def resume(self) -> None:
        """Read again."""
        if self.transport is not None:
            self.transport.resume_reading()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)  # a stream connection's transport is one
        self._engine.upstreams.add(self)

    def data_received(self, data: bytes) -> None:
        self._engine.reads += 1
        while len(data) > SCRATCH_BYTES:  # more at once than the reader's bounds are made for
            self._has_more = True
            self._take(data[:SCRATCH_BYTES])
            data = data[SCRATCH_BYTES:]
        self._has_more = False
        self._take(data)

    def _take(self, data: bytes) -> None:
        self.reader.feed(data)
        carried = self.carried
        if carried is not None:
            carried.received()
        else:
            self._gone()  # bytes nobody asked for: never reuse it (RFC 9112, 9.2: response splitting)

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - asyncio's signature
        return SCRATCH

    def buffer_updated(self, nbytes: int) -> None:
        """That many bytes were read into `get_buffer`: by TLS."""
        self.data_received(SCRATCH[:nbytes].tobytes())

    def eof_received(self) -> bool:
        carried = self.carried
        if carried is None:
            self._gone()
        elif self.reader.end():
            carried.received()
        else:
            carried.lost(Cause.RESET)
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._engine.upstreams.discard(self)
        carried = self.carried
        if carried is None:
            self._gone()
        else:
            carried.lost(Cause.TLS if isinstance(exc, ssl.SSLError) else Cause.RESET)
        self.transport = None

    def expire(self) -> None:
        if self.carried is not None:
            self.carried.expired()
        else:
            self._gone()

    def _gone(self) -> None:
        """It was idle, or only just let go: the pool must not hand it out again."""
        self.cluster.gone(self.endpoint, self)
        self.close()
