"""A connection to an upstream endpoint, either idle in its pool or carrying one request."""

import asyncio
import ssl
from collections.abc import Callable
from typing import Final, cast

from edge.wire.dispatcher import Dispatcher
from edge.wire.dns import is_address
from edge.wire.faults import Cause
from edge.wire.pool import Cluster, Endpoint
from edge.wire.request_parser import SCRATCH, SCRATCH_BYTES
from edge.wire.response_parser import ResponseParser
from edge.wire.timer_wheel import NEVER, Timer
from edge.wire.transports import readable_poll

_CERTIFICATE_ALERTS: Final = (
    "ALERT_UNKNOWN_CA",
    "ALERT_BAD_CERTIFICATE",
    "ALERT_UNSUPPORTED_CERTIFICATE",
    "ALERT_CERTIFICATE_",
    "ALERT_DECRYPT_ERROR",
)
"""The TLS alerts by which a server rejects our client certificate (RFC 8446, 6.2).

They occur only in the handshake, but with TLS 1.3 they arrive after the client has sent its request.
"""


class UpstreamRequest:
    """A request in flight upstream. A base class, not a Protocol, so that mypyc calls it directly."""

    __slots__ = ()

    def cancel(self) -> None:
        """Abort the request."""
        raise NotImplementedError

    def pause(self) -> None:
        """Stop reading the response."""
        raise NotImplementedError

    def resume(self) -> None:
        """Resume reading the response."""
        raise NotImplementedError

    def on_data(self) -> None:
        """Handle newly parsed response data."""
        raise NotImplementedError

    def on_lost(self, cause: Cause) -> None:
        """Handle a connection that closed before the response was complete, and release its pool slot."""
        raise NotImplementedError

    def on_certificate_rejected(self) -> None:
        """Handle the server's rejection of the client certificate, and release the pool slot."""
        raise NotImplementedError

    def on_timeout(self) -> None:
        """Handle the expiry of the connection's deadline."""
        raise NotImplementedError

    def on_silence(self, is_frozen: bool, ends_requests: bool) -> None:
        """Handle an unanswered check of the server. *is_frozen* is True once that has lasted 30 s."""

    def go_on_alone(self) -> None:
        """Limit the time that the request may still take, because its client has left."""

    def is_unanswered(self) -> bool:
        """Return whether a check of the request's server is waiting for its answer."""
        return False


class Activity:
    """One cluster's socket reads and open requests at one address, across reloads. See `FreezeMonitor`."""

    __slots__ = ("is_unanswered", "reads", "requests")

    def __init__(self) -> None:
        self.reads = 0
        self.requests: dict[UpstreamRequest, None] = {}
        self.is_unanswered = False


class UpstreamConnection(asyncio.Protocol, Timer):
    """The asyncio protocol of an upstream connection. `used` means that it has been pooled before.

    It is a member of *registry* while it is open.
    """

    __slots__ = (
        "_dispatcher",
        "_has_more",
        "_is_large",
        "_registry",
        "_retire_at",
        "_unread",
        "active_request",
        "activity",
        "cluster",
        "endpoint",
        "reader",
        "transport",
        "used",
    )

    def __init__(
        self,
        dispatcher: Dispatcher,
        registry: set[UpstreamConnection],
        cluster: Cluster,
        endpoint: Endpoint,
        activity: Activity,
    ) -> None:
        Timer.__init__(self)
        self.activity = activity
        self._dispatcher = dispatcher
        self._registry = registry
        self.endpoint = endpoint
        self._is_large = self._has_more = False
        self._unread: Callable[[int], object] | None = None
        self.cluster = cluster
        self.active_request: UpstreamRequest | None = None
        self.reader = ResponseParser()
        self.transport: asyncio.Transport | None = None
        self.used = False
        lifetime_s = NEVER if is_address(endpoint.host) else cluster.caps.dns_refresh_s
        self._retire_at = dispatcher.wheel.now + lifetime_s

    def send(
        self, active_request: UpstreamRequest, method: bytes, head: bytes, body: bytes | bytearray
    ) -> None:
        """Send a request, in one write if it is small. *active_request* receives the response."""
        self.active_request = active_request
        self.activity.requests[active_request] = None
        transport = self.transport
        if transport is None:
            raise RuntimeError("an upstream connection was used after it closed")
        if isinstance(body, bytes) and len(body) <= SCRATCH_BYTES:
            self._is_large = False
            transport.write(head + body)
        else:
            self._is_large = True
            transport.write(head)
            transport.write(body)
        self.reader.expect(method)  # safe after the write: nothing is read before this returns

    def expire_in(self, seconds: float) -> None:
        self._dispatcher.wheel.arm(self, seconds)

    def release(self) -> bool:
        """Return the connection to its pool after a complete response, and return whether it was kept.

        It is closed instead if the server will not keep it alive or sent extra bytes, or if the request is
        not fully sent. It is also closed if the pool is full or closed, the connection was retired, or its
        DNS name is due to be resolved again.
        """
        reader, cluster = self.reader, self.cluster
        is_sure = reader.reusable and not reader.excess and not self._holds_more
        is_old = self._dispatcher.wheel.now >= self._retire_at
        if not is_sure or is_old or (self._is_large and not self._is_drained):
            self.close()
            cluster.drop(self.endpoint)
            return False
        self._forget_request()
        if not cluster.give_back(self.endpoint, self):
            return False
        wheel = self._dispatcher.wheel
        self.used = True
        wheel.arm(self, cluster.caps.idle_s)
        return True

    @property
    def _holds_more(self) -> bool:
        """Whether unparsed input is buffered here or in the TLS layer.

        It would be mistaken for the next response, and polling the socket would not reveal it.
        """
        if self._has_more or self.cluster.tls is None or self.transport is None:
            return self._has_more
        return bool(self.transport.get_extra_info("unread"))

    @property
    def _is_drained(self) -> bool:
        """Whether the request is fully sent; an early response can arrive before that."""
        return self.transport is not None and self.transport.get_write_buffer_size() == 0

    def is_usable(self) -> bool:
        """Return whether the connection still appears open, without writing to it.

        The socket is polled every time: the loop may not have seen a close yet, and a stopping server closes
        all its idle connections at once.
        """
        transport = self.transport
        if transport is None or transport.is_closing():
            return False
        if self._unread is None:
            self._unread = readable_poll(transport)
        return not self._unread(0)

    def close(self) -> None:
        """Abort the connection without notifying its request."""
        self._forget_request()
        self._dispatcher.wheel.cancel(self)
        self.reader.close()
        if self.transport is not None:
            self.transport.abort()

    def _forget_request(self) -> None:
        if self.active_request is not None:
            self.activity.requests.pop(self.active_request, None)
            self.active_request = None

    def tls_session(self) -> ssl.SSLObject | None:
        session = None if self.transport is None else self.transport.get_extra_info("ssl_object")
        return cast("ssl.SSLObject | None", session)

    def retire(self) -> None:
        """Close the connection once any request in progress has got its whole response."""
        self._retire_at = self._dispatcher.wheel.now
        if self.active_request is None and self.used:
            self._evict()

    def abandon(self) -> None:
        """Close and unregister this connection after its connection attempt failed or was cancelled.

        If the attempt had just succeeded, uvloop closes the socket without calling `connection_lost`.
        """
        self._registry.discard(self)
        self.close()

    def pause(self) -> None:
        """Stop reading and suspend the timeout while the client is slow."""
        self.deadline = NEVER
        if self.transport is not None:
            self.transport.pause_reading()

    def resume(self) -> None:
        """Resume reading from the upstream."""
        if self.transport is not None:
            self.transport.resume_reading()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)  # always true for a stream connection
        self._registry.add(self)

    def data_received(self, data: bytes) -> None:
        self._dispatcher.reads += 1
        self.activity.reads += 1
        while len(data) > SCRATCH_BYTES:  # the parser's limits assume reads of at most this size
            self._has_more = True
            self._feed(data[:SCRATCH_BYTES])
            data = data[SCRATCH_BYTES:]
        self._has_more = False
        self._feed(data)

    def _feed(self, data: bytes) -> None:
        self.reader.feed(data)
        active_request = self.active_request
        if active_request is not None:
            active_request.on_data()
        else:
            # Bytes on an idle connection answer no request. If it were reused, the next client would get them
            # as its response (RFC 9112, 9.2).
            self._evict()

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - asyncio's signature
        return SCRATCH

    def buffer_updated(self, nbytes: int) -> None:
        """Parse the *nbytes* of response data that the TLS layer decrypted into the shared read buffer."""
        self.data_received(SCRATCH[:nbytes].tobytes())

    def eof_received(self) -> bool:
        active_request = self.active_request
        if active_request is None:
            self._evict()
        elif self.reader.end():
            active_request.on_data()
        else:
            active_request.on_lost(Cause.RESET)
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._registry.discard(self)
        active_request = self.active_request
        if active_request is None:
            self._evict()
        elif not self.used and not self.reader.has_begun and _is_certificate_alert(exc):
            active_request.on_certificate_rejected()
        else:
            active_request.on_lost(Cause.TLS if isinstance(exc, ssl.SSLError) else Cause.RESET)
        self.transport = None

    def expire(self) -> None:
        if self.active_request is not None:
            self.active_request.on_timeout()
        else:
            self._evict()

    def _evict(self) -> None:
        """Remove the connection from its pool and close it."""
        self.cluster.gone(self.endpoint, self)
        self.close()


def _is_certificate_alert(error: Exception | None) -> bool:
    return isinstance(error, ssl.SSLError) and any(alert in str(error) for alert in _CERTIFICATE_ALERTS)
