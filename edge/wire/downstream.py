"""A client connection: it serves one request at a time and enforces the client-side timeouts.

    idle ──head──► reading body ──body──► forwarding ──► idle ...
      │ keepalive_s     │ body_idle_s, body_s   │ upstream timeouts
      ▼                 ▼ 408                   ▼ stall_s while the client does not read
    closed            closing: input is discarded so that the response can be read (linger_s)

Pipelined requests are served in order. Reading pauses while one is waiting.
"""

import asyncio
import ssl
from typing import Final, Protocol, cast

from edge.wire.active_request import ActiveRequest
from edge.wire.client_connection import ClientConnection, ListenerContext
from edge.wire.encoder import reply_head
from edge.wire.faults import End, LocalFault
from edge.wire.handler import Peer
from edge.wire.messages import Reply
from edge.wire.request_parser import SCRATCH, IncomingRequest, RequestParser
from edge.wire.timer_wheel import NEVER
from edge.wire.transports import DirectReadProtocol, peer_of, reset_on_close

HEAD_TIMEOUT: Final = LocalFault(408, "request_timeout", "The request headers did not arrive in time.")
BODY_TIMEOUT: Final = LocalFault(408, "request_timeout", "The request body did not arrive in time.")
OVERLOADED: Final = LocalFault(503, "overloaded", "The gateway has too many connections.", retry_after_s=1)

# Time for an idle client to close TLS. One that never reads would otherwise delay shutdown by 30 s.
_TLS_CLOSE_S: Final = 1.0
_MAX_LINGER_BYTES: Final = 1024 * 1024
"""The most input bytes to discard while closing. A peer that sends more is not awaiting a response."""
_MAX_UPLOAD_BYTES: Final = 256 * 1024 * 1024
_UPLOAD_LINGER_S: Final = 30.0  # nginx's lingering_time
_UPLOAD_PAUSE_S: Final = 5.0  # nginx's lingering_timeout


class ConnectionTracker(Protocol):
    """The interface through which client connections register with their listener and leave it.

    `add_connection` returns False if the new connection must be closed.
    """

    def add_connection(self, connection: DownstreamConnection, tls: ssl.SSLObject | None) -> bool: ...
    def remove_connection(self, connection: DownstreamConnection) -> None: ...


class DownstreamConnection(asyncio.Protocol, ClientConnection):
    """The asyncio protocol of a client connection. With `is_over_limit`, its requests get 503."""

    __slots__ = (
        "_active",
        "_advancing",
        "_body_deadline",
        "_closing",
        "_half_closed",
        "_is_retired",
        "_lingered",
        "_parser",
        "_reading_paused",
        "_served",
        "_timing_head",
        "_tracker",
        "_transport",
        "_upload_bytes",
        "is_over_limit",
    )

    def __init__(self, listener: ListenerContext, tracker: ConnectionTracker) -> None:
        ClientConnection.__init__(self, listener)
        self._tracker = tracker
        self.is_over_limit = False
        self._parser = RequestParser(listener.limits)
        self._active: ActiveRequest | None = None
        self._transport: asyncio.Transport | None = None
        self._advancing = False
        self._closing = False
        self._half_closed = False
        self._is_retired = False
        self._timing_head: bool | None = None
        self._reading_paused = False
        self._served = 0
        self._lingered = 0
        self._upload_bytes = 0
        self._body_deadline = NEVER

    # Event loop callbacks.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)  # always true for a stream connection
        proxied, peer = self.peer, peer_of(self._transport)  # a PROXY header has already set the address
        self.peer = (
            Peer(proxied.address, proxied.port, peer.secure, peer.certificate) if proxied.address else peer
        )
        if self._tracker.add_connection(self, transport.get_extra_info("ssl_object")):
            self._arm(self.listener.limits.keepalive_s)
        else:
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        self.listener.dispatcher.reads += 1
        if self._closing:
            self._discard(len(data))
            return
        parser = self._parser
        parser.feed(data)
        if parser.large is not None and not self.peer.secure and self._transport is not None:
            self._transport.set_protocol(DirectReadProtocol(self))
        self._advance()

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - asyncio's signature
        parser = self._parser
        return SCRATCH if parser.large is None else parser.room()

    def buffer_updated(self, nbytes: int) -> None:
        """Parse the *nbytes* of client input that were just read into the buffer from `get_buffer`."""
        parser = self._parser
        if parser.large is None or self._closing:
            self.data_received(SCRATCH[:nbytes].tobytes())
            return
        is_whole = parser.filled(nbytes)
        if is_whole and not self.peer.secure and self._transport is not None:
            self._transport.set_protocol(self)
        self._advance()

    def eof_received(self) -> bool:
        active = self._active
        # TCP does not show whether a client has left or only closed its sending side. Completions cost money,
        # so an EOF cancels the request unless `half_close` is set.
        if active is None or active.wants_body or self._closing or not self.listener.limits.half_close:
            self._client_gone()
            return False
        self._half_closed = True
        return True

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        self._client_gone()
        self._parser.close()
        self.listener.dispatcher.wheel.cancel(self)
        self._tracker.remove_connection(self)
        self._transport = None

    def pause_writing(self) -> None:
        self.paused = True
        if self._active is not None:
            self._active.pause()
        self._arm(self.listener.limits.stall_s)

    def resume_writing(self) -> None:
        self.paused = False
        if self._closing:
            return
        if self._active is not None:
            self.deadline = NEVER
            self._active.resume()
            self._await_body()
        else:
            self._timing_head = None  # the stall timer was running, not the head or idle timer
            self._advance()

    def expire(self) -> None:
        active = self._active
        if self._closing or (self.paused and active is None):
            self.abort()
        elif active is None:
            self._on_idle_timeout()
        elif active.wants_body:
            active.refuse(BODY_TIMEOUT)
        elif self.paused:
            active.cancel(End.CLIENT_STALLED)
            self.abort()

    @property
    def is_busy(self) -> bool:
        """Whether a request is in progress."""
        return self._active is not None

    @property
    def is_idle(self) -> bool:
        """Whether the connection is only waiting for the first byte of the client's next request.

        It is False while the connection is closing, or while writing is paused because the client reads
        slowly.
        """
        return self._active is None and not (self.paused or self._closing or self._parser.head_bytes)

    @property
    def buffered(self) -> int:
        """Response bytes not yet passed to the kernel."""
        return self._transport.get_write_buffer_size() if self._transport is not None else 0

    # Called by the active request.

    def write(self, data: bytes) -> None:
        """Write to the transport, which calls `pause_writing` if its buffer fills."""
        if self._transport is not None:
            self._transport.write(data)

    def can_keep_alive(self, request: IncomingRequest) -> bool:
        """Whether the connection can carry another request after this one."""
        listener, parser = self.listener, self._parser
        return (
            request.keep_alive
            and request.complete
            and not listener.draining
            and not self._is_retired
            and self._served + 1 < listener.limits.requests
            and (not self._is_ending or len(parser.requests) > 1)
        )

    @property
    def _is_ending(self) -> bool:
        """Whether no more requests can arrive, because the client has sent EOF or parsing has stopped."""
        return self._half_closed or self._parser.closed

    def hold_request(self) -> None:
        """Stop reading from the client while a filter has yet to admit the request by its headers."""
        self._pause_reading(pause=True)

    def release_request(self) -> None:
        """Resume reading from the client after `hold_request`, and run the request's `on_head` again."""
        self._pause_reading(pause=False)
        active = self._active
        if active is not None:
            active.begin()
            if active.wants_body:
                self._body_deadline = self.listener.dispatcher.wheel.now + self.listener.limits.body_s
                self._await_body()

    def on_request_done(self, *, keep: bool, reset: bool) -> None:
        """After a response, start the next request if *keep* is set, and otherwise close the connection.

        *reset* closes with a TCP reset, so that the client sees the response as incomplete.
        """
        self._active = None
        self._served += 1
        requests = self._parser.requests
        request = requests.popleft()
        if not keep or self._is_retired or (self._is_ending and not requests):
            if reset and self._transport is not None:
                reset_on_close(self._transport)
                self.abort()
            if not request.complete:
                self._let_upload_finish(request)
            self._close(linger=not request.complete or self._parser.closed)
        elif requests:
            if not self._advancing:
                self._advance()
        elif self._reading_paused or self._parser.head_bytes:
            self._await_head()
        else:
            self._timing_head = False
            self.listener.dispatcher.wheel.arm(self, self._idle_s)

    # Called by the listener.

    def drain(self, keepalive_s: float) -> None:
        """Make an idle or closing connection time out sooner, because the listener is draining.

        *keepalive_s* is the idle timeout from before the drain. Busy connections close after responding.
        """
        if self._closing and not self.buffered:
            self._arm(_TLS_CLOSE_S)
        elif self.is_idle:
            left_s = self.deadline - self.listener.dispatcher.wheel.now
            self._arm(max(0.0, left_s - keepalive_s + self.listener.limits.keepalive_s))

    def tls_session(self) -> ssl.SSLObject | None:
        session = None if self._transport is None else self._transport.get_extra_info("ssl_object")
        return cast("ssl.SSLObject | None", session)

    def retire(self) -> None:
        """Close the connection once any request in progress has got its whole response."""
        self._is_retired = True
        if self._active is None and not self._closing:
            self._close(linger=False)

    def refuse_if_unsent(self, *, only_waiting: bool) -> bool:
        """Answer the current request with 503 if no backend has seen it, and return True if so.

        With *only_waiting*, only a request that waits in a filter, such as in the queue, is answered.
        """
        return self._active is not None and self._active.refuse_if_unsent(only_waiting=only_waiting)

    def abort(self) -> None:
        """Abort the connection and its request."""
        if self._active is not None:
            self._active.cancel(End.DRAINED)
        if self._transport is not None:
            self._transport.abort()

    def _advance(self) -> None:
        """Start queued requests in order, or pass more body data to the current one."""
        requests = self._parser.requests
        self._advancing = True  # prevents re-entry when a request finishes synchronously
        try:
            while not self._closing:
                active = self._active
                if active is not None:
                    self._continue_request(active)
                elif requests:
                    if not self.paused:
                        self._begin(requests[0])
                else:
                    self._await_head()
                if self._active is not None or not requests or self.paused:
                    return
        finally:
            self._advancing = False

    def _continue_request(self, active: ActiveRequest) -> None:
        if active.wants_body:
            active.on_body_data()
            self._await_body()
        elif len(self._parser.requests) > 1:
            self._pause_reading(pause=True)

    def _begin(self, request: IncomingRequest) -> None:
        listener = self.listener
        self._timing_head = None
        if request.fault is not None:
            self._refuse(request.fault)
        elif self.is_over_limit:
            self._refuse(OVERLOADED)
        else:
            active = self._active = ActiveRequest(self, request)
            active.begin()
            if active.wants_body:
                self._pause_reading(pause=False)
                self._body_deadline = listener.dispatcher.wheel.now + listener.limits.body_s
                self._await_body()

    def _await_head(self) -> None:
        """Wait for the next request: resume reading, and start the idle or the head timer.

        The timer starts only when the state changes, so trickled bytes do not restart it.
        """
        limits, in_head = self.listener.limits, self._parser.head_bytes > 0
        if self._reading_paused:
            self._pause_reading(pause=False)
        if self._timing_head != in_head:
            self._timing_head = in_head
            self._arm(limits.head_s if in_head else self._idle_s)

    @property
    def _idle_s(self) -> float:
        """The seconds that the connection may wait between requests.

        That is `keepalive_s`, or `stall_s` while the client is too slow to read the last response.
        """
        limits = self.listener.limits
        return limits.stall_s if self.paused else limits.keepalive_s

    def _await_body(self) -> None:
        active = self._active
        if active is not None and active.wants_body:
            wheel = self.listener.dispatcher.wheel
            wheel.arm(self, min(self.listener.limits.body_idle_s, self._body_deadline - wheel.now))

    def _on_idle_timeout(self) -> None:
        if self._parser.head_bytes:
            self._refuse(HEAD_TIMEOUT)
        else:
            self._close(linger=False)
            self._arm(_TLS_CLOSE_S)

    def _refuse(self, fault: LocalFault) -> None:
        """Send an error without running the request filters, and close the connection."""
        response = self.listener.service.refuse(fault, self.peer)
        reply = Reply(
            response.status, [(b"date", self.listener.dispatcher.date()), *response.fields], local=True
        )
        framing = b"content-length: %d\r\nconnection: close\r\n" % len(response.body)
        self.write(reply_head(reply, framing) + response.body)
        self._close(linger=True)

    def _close(self, *, linger: bool) -> None:
        """Close the connection.

        With *linger*, keep reading for a while. Unread input would trigger a TCP reset that can overtake the
        response (RFC 9112, 9.6).
        """
        transport = self._transport
        if transport is None or self._closing:
            return
        self._closing = True
        self._parser.close()
        self._parser.requests.clear()
        # TLS lingers by itself as it closes, but not for a large upload.
        if linger and (transport.can_write_eof() or self._upload_bytes > _MAX_LINGER_BYTES):
            if transport.can_write_eof():
                transport.write_eof()
            self._pause_reading(pause=False)
            self._arm(self._linger_s)
        else:
            transport.close()
            self._arm(self.listener.limits.stall_s)

    @property
    def _linger_s(self) -> float:
        """The seconds for which a closing connection waits for more client input to discard.

        It is longer while much of a rejected upload is still to come, since a large upload may pause under
        load.
        """
        is_large = self._upload_bytes - self._lingered > _MAX_LINGER_BYTES
        return _UPLOAD_PAUSE_S if is_large else self.listener.limits.linger_s

    def _let_upload_finish(self, request: IncomingRequest) -> None:
        """Allow up to 30 s for discarding the rest of a rejected request's body while the connection closes.

        Many clients send their whole body before they read, and would see a broken pipe instead of the error.
        A body that is declared larger than 256 MiB, or is chunked and malformed, gets no extra time.
        """
        length = request.declared_length
        if length < 0 and request.fault is None:  # chunked
            length = min(self.listener.limits.body_bytes, _MAX_UPLOAD_BYTES)
        if 0 < length <= _MAX_UPLOAD_BYTES:
            self._upload_bytes = length
            self._body_deadline = self.listener.dispatcher.wheel.now + _UPLOAD_LINGER_S

    def _discard(self, nbytes: int) -> None:
        self._lingered += nbytes
        if self._lingered > self._upload_bytes + _MAX_LINGER_BYTES:
            self.abort()
        elif self._lingered < self._upload_bytes and self.listener.dispatcher.wheel.now < self._body_deadline:
            self._arm(self._linger_s)

    def _client_gone(self) -> None:
        if self._active is not None:
            self._active.cancel(End.CLIENT_GONE)
        self._closing = True

    def _pause_reading(self, *, pause: bool) -> None:
        if self._transport is None or self._reading_paused is pause or self._transport.is_closing():
            return
        self._reading_paused = pause
        if pause:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()

    def _arm(self, in_s: float) -> None:
        self.listener.dispatcher.wheel.arm(self, in_s)
