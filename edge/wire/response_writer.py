"""Write one response, local or upstream, to the client connection.

Each event causes at most one write, and nothing waits for more data: the head leaves with the first piece of
the body. The handler's `on_end` runs exactly once.
"""

from typing import Final

from edge.wire.chunks import LAST_CHUNK, chunk_payloads
from edge.wire.client_connection import AbsentClient, ClientConnection
from edge.wire.encoder import chunk, reply_head
from edge.wire.faults import End, RemoteFault
from edge.wire.framing import BodyFraming
from edge.wire.keepalive import COMMENT, SilenceTimer
from edge.wire.messages import Reply, Response
from edge.wire.request_parser import IncomingRequest
from edge.wire.sse import as_error_event, error_event, is_between_events, is_event_stream
from edge.wire.upstream import UpstreamRequest

# These save the lookup of an Enum member for each request.
_COMPLETE: Final = End.COMPLETE
_LENGTH: Final = BodyFraming.LENGTH
_HEAD: Final = BodyFraming.HEAD

_TAIL_BYTES: Final = 1024
"""The bytes kept of each of the last two response pieces, to see if a stream broke mid-event."""


class ResponseWriter:
    """Writes the response of one request to the client.

    `wants_body` is set while the request body is awaited.
    """

    __slots__ = (
        "_body_bytes",
        "_body_owner",
        "_chunked",
        "_downstream",
        "_ended",
        "_ends_by_close",
        "_forwarder",
        "_has_early_head",
        "_is_encoded",
        "_is_error",
        "_keep_alive",
        "_last",
        "_last_framed",
        "_left_as",
        "_limit",
        "_out",
        "_previous",
        "_previous_framed",
        "_sent",
        "_sent_to_client",
        "_silence",
        "_streams_events",
        "handler",
        "request",
        "wants_body",
    )

    def __init__(self, downstream: ClientConnection, request: IncomingRequest) -> None:
        self._downstream = downstream
        self.request = request
        self.handler = downstream.listener.service.open(request, downstream.peer)
        self._out: list[bytes] = []
        self._forwarder: UpstreamRequest | None = None
        self.wants_body = self._chunked = self._ends_by_close = False
        self._keep_alive = self._streams_events = self._is_encoded = self._ended = False
        self._previous = self._last = b""
        self._previous_framed = self._last_framed = False
        self._sent = self._limit = 0
        self._body_bytes = 0  # the request's part of `BodyMemory.held`
        self._body_owner: str | None = None
        self._is_error = False
        self._left_as: End | None = None  # set while the request goes on without its client
        self._sent_to_client = 0
        self._has_early_head = False
        self._silence: SilenceTimer | None = None

    @property
    def paused(self) -> bool:
        """Whether the client is reading too slowly."""
        return self._downstream.paused

    @property
    def awaits_first_event(self) -> bool:
        return self._streams_events and not self._sent

    @property
    def has_early_head(self) -> bool:
        """Whether the client was sent a 200 event stream head, as a keep-alive, before any response."""
        return self._has_early_head

    def release_body(self) -> None:
        """Drop the request's body, and free its bytes in the process's limit on body memory."""
        self.request.body = b""
        self.request.parts = None
        if self._body_bytes:
            self._downstream.listener.dispatcher.bodies.add(-self._body_bytes, self._body_owner)
            self._body_bytes = 0

    def watch_for_silence(self) -> None:
        """Start the timer that sends SSE keep-alive comments during silence, if the listener enables them.

        If the response has not begun when the timer fires, the client is first sent a 200 event stream head.
        """
        listener = self._downstream.listener
        interval_s = listener.limits.stream_keepalive_s
        if interval_s > 0 and self._silence is None:
            self._silence = SilenceTimer(
                listener.dispatcher.wheel, interval_s, self._sent_bytes, self._on_silence
            )

    def end_with_error_event(self, reply: Reply, body: bytes) -> None:
        """Send *reply* as an SSE error event and finish, because the client already has a 200 stream head.

        A local response that is itself an event stream is sent unchanged.
        """
        self._forwarder = None
        self._streams_events = False
        self.handler.on_reply(reply)
        observer = self.handler.observer
        if observer is not None:
            observer.observe(body, is_framed=False)
        is_kept_event = reply.local and is_event_stream(reply.get(b"content-type"))
        event = body if is_kept_event else as_error_event(reply.status, body)
        self._downstream.write(chunk(event) + LAST_CHUNK if self._chunked else event)
        self._finish(_COMPLETE)

    def respond(self, response: Response, reads_on: bool = False) -> None:
        """Write a complete local response. With *reads_on*, the upstream's own is still read, and dropped."""
        self.wants_body = False
        dispatcher = self._downstream.listener.dispatcher
        fields = [(b"date", dispatcher.date()), *response.fields]
        reply = Reply(response.status, fields, local=True)
        if self._has_early_head:
            self.end_with_error_event(reply, response.body)
            return
        self.handler.on_reply(reply)
        self._keep_alive = not response.close and self._downstream.can_keep_alive(self.request)
        bodiless = reply.status in (204, 304)
        framing = b"" if bodiless else b"content-length: %d\r\n" % len(response.body)
        self._out = [reply_head(reply, framing + self._connection_line())]
        if response.body and self.request.method != b"HEAD" and not bodiless:
            self._out.append(response.body)
            self._sent = len(response.body)
        self._flush()
        if reads_on:
            self._go_on_alone(_COMPLETE)
        else:
            self._finish(_COMPLETE)

    def cancel(self, end: End) -> None:
        """End the request because the client left or is being disconnected.

        The upstream request is cancelled too, unless the handler wants its response read to the end.
        """
        self._keep_alive = False
        if self._forwarder is not None:
            if end is not End.DRAINED and self.handler.outlive_client(self._forwarder.is_unanswered()):
                self._forwarder.go_on_alone()
                self._go_on_alone(end)
                return
            self._forwarder.cancel()
        self._finish(end)

    def _go_on_alone(self, end: End) -> None:
        """Detach the request from its departed client, and keep reading the upstream's response.

        The rest of the response is discarded, and the request is later reported as having ended with *end*.
        """
        client = self._downstream
        self._downstream = AbsentClient(client.listener, self._give_up)
        self._left_as = end
        self._sent_to_client = self._sent
        client.on_request_done(keep=self._keep_alive, reset=False)
        self.resume()

    def _give_up(self) -> None:
        self.cancel(End.DRAINED)

    def on_internal_error(self) -> None:
        """Abort the client connection after a bug in the gateway."""
        self._downstream.abort()

    def pause(self) -> None:
        """Stop reading from the upstream while the client is slow."""
        if self._forwarder is not None:
            self._forwarder.pause()

    def resume(self) -> None:
        """Resume reading from the upstream."""
        if self._forwarder is not None:
            self._forwarder.resume()

    # Called by the forwarder.

    def begin_reply(self, reply: Reply, until: BodyFraming | None, length: bytes | None) -> None:
        """Run the reply filters and queue the response head for the next write."""
        self.handler.on_reply(reply)
        if not self._has_early_head:
            self._queue_head(reply, until, length)

    def _queue_head(self, reply: Reply, until: BodyFraming | None, length: bytes | None) -> None:
        request = self.request
        self._is_error = reply.status >= 400
        self._keep_alive = self._downstream.can_keep_alive(request)
        if until is _LENGTH or (until is _HEAD and length is not None and reply.status != 204):
            framing = b"content-length: %b\r\n" % (length or b"0")
        elif until is _HEAD:
            framing = b""
        else:
            framing = self._begin_open_ended(reply)
        if self._streams_events:
            self.watch_for_silence()
        elif self._silence is not None:
            self._stop_watching()
        if not self._keep_alive or not request.minor:
            framing += self._connection_line()
        self._out = [reply_head(reply, framing)]

    def stream(self, pieces: list[bytes]) -> None:
        """Write body data immediately, with the head if it is still queued."""
        out = self._out
        if pieces:
            piece = pieces[0] if len(pieces) == 1 else b"".join(pieces)
            self._track(piece)
            if self._chunked:
                piece = b"%x\r\n%b\r\n" % (len(piece), piece)
            if not out:
                self._downstream.write(piece)
                return
            out.append(piece)
        self._flush()

    def forward_chunks(self, chunks: bytes, data_bytes: int) -> None:
        """Forward complete upstream chunks that carry *data_bytes* of payload."""
        if not self._chunked:
            self.stream(chunk_payloads(chunks))
            return
        self._track_chunks(chunks, data_bytes)
        if self._out:
            self._out.append(chunks)
            self._flush()
        else:
            self._downstream.write(chunks)

    def end_reply(self, pieces: list[bytes]) -> None:
        """Write the last body data and finish the request."""
        out = self._out
        for piece in pieces:
            self._track(piece)
        if self._chunked:
            if pieces:
                out.append(chunk(b"".join(pieces)))
            out.append(LAST_CHUNK)
        else:
            out += pieces
        if out:
            self._downstream.write(out[0] if len(out) == 1 else b"".join(out))
        self._finish(_COMPLETE)

    def _track(self, piece: bytes) -> None:
        """Add a piece of the response body to the bytes sent, and remember its last 1 KiB.

        The first piece of an event stream also calls the handler's `on_first_event`.
        """
        if self._streams_events and not self._sent:
            self.handler.on_first_event()
        self._sent += len(piece)
        self._previous, self._previous_framed = self._last, self._last_framed
        self._last, self._last_framed = piece if len(piece) <= _TAIL_BYTES else piece[-_TAIL_BYTES:], False

    def _track_chunks(self, chunks: bytes, data_bytes: int) -> None:
        """Count the payload of complete HTTP chunks as sent, and remember its last 1 KiB.

        That tail shows whether a stream breaks off in the middle of an event. Input of up to 1 KiB is stored
        with its chunk framing, and is decoded only for that check. The first piece of an event stream also
        calls the handler's `on_first_event`.
        """
        if len(chunks) > _TAIL_BYTES:
            self._track(b"".join(chunk_payloads(chunks)))
            return
        if self._streams_events and not self._sent:
            self.handler.on_first_event()
        self._sent += data_bytes
        self._previous, self._previous_framed = self._last, self._last_framed
        self._last, self._last_framed = chunks, True

    def break_reply(self, fault: RemoteFault) -> None:
        """End a response whose upstream failed midway, so that the client sees it as incomplete."""
        response = self.handler.on_failed(fault)
        event = (
            error_event(response.body, self._tail()) if self._streams_events and not self._is_encoded else b""
        )
        if event and self.request.method != b"HEAD":
            self._out.append(chunk(event) if self._chunked else event)
        self._flush()
        self._keep_alive = False
        # An HTTP/1.0 client takes a normal close for the end of the body. Without an error event, only a TCP
        # reset shows that the response is incomplete.
        self._finish(End.UPSTREAM_BROKE, reset=self._ends_by_close and not event)

    def _sent_bytes(self) -> int:
        return self._sent

    def _on_silence(self) -> None:
        if not self._streams_events:
            fields = [(b"content-type", b"text/event-stream"), (b"cache-control", b"no-cache")]
            self._queue_head(Reply(200, fields + self.handler.early_fields(), local=True), None, None)
            self._has_early_head = True
        # A comment would corrupt a compressed stream, or an event that is only partly sent.
        if not self.paused and not self._is_encoded and is_between_events(self._tail()):
            self._out.append(chunk(COMMENT) if self._chunked else COMMENT)
        self._flush()

    def _stop_watching(self) -> None:
        if self._silence is not None:
            self._silence.stop()
            self._silence = None

    def _tail(self) -> bytes:
        return _payload(self._previous, self._previous_framed) + _payload(self._last, self._last_framed)

    def _flush(self) -> None:
        """Write the queued output with one system call."""
        out, self._out = self._out, []
        if out:
            self._downstream.write(b"".join(out))

    def _begin_open_ended(self, reply: Reply) -> bytes:
        """Choose the framing of a response body of unknown length, and return its header line.

        The body is chunked. For HTTP/1.0 it ends when the connection closes, and the line is empty. This also
        records whether the body is an event stream, and whether it is compressed.
        """
        self._chunked = self.request.minor > 0
        self._ends_by_close = not self._chunked
        self._keep_alive = self._keep_alive and self._chunked
        self._streams_events = is_event_stream(reply.get(b"content-type"))
        self._is_encoded = b"content-encoding" in reply.received
        return b"transfer-encoding: chunked\r\n" if self._chunked else b""

    def _connection_line(self) -> bytes:
        if not self._keep_alive:
            return b"connection: close\r\n"
        return b"" if self.request.minor else b"connection: keep-alive\r\n"

    def _finish(self, end: End, *, reset: bool = False) -> None:
        if self._ended:
            return
        self._ended = True
        self._stop_watching()
        self._forwarder = None
        if self._is_error:
            self.handler.excerpt = self._tail()
        if self._left_as is None:
            self.handler.on_end(end, self._sent)
        else:
            self.handler.on_end(self._left_as, self._sent_to_client)
        self.release_body()
        self._downstream.on_request_done(keep=self._keep_alive, reset=reset)


def _payload(piece: bytes, is_framed: bool) -> bytes:
    return b"".join(chunk_payloads(piece)) if is_framed else piece
