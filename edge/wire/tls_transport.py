"""A TLS layer that is the protocol of a plain transport and the transport of an inner connection.

    socket ─► buffer_updated ─► incoming ─► read ──► inner.buffer_updated
    socket ◄─ raw.write ◄────── outgoing ◄─ write ◄─ inner

    HANDSHAKING ─► OPEN ──close()──► CLOSING ──peer's close_notify──► ENDED
                    └──peer's close_notify──► HALF_CLOSED ──close()──► ENDED

Errors and timeouts also lead to ENDED. uvloop's TLS layer pays for an exception after every record; this one
checks for pending bytes first. Ciphertext uses a process-wide buffer and is fed one record at a time, which
keeps OpenSSL's buffers small.

`inner` is connected after the handshake. EOF without close_notify is unclean (RFC 8446, 6.1), so it calls
only `connection_lost`, never `eof_received`.
"""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, cast

from edge.wire.encoder import reply_head
from edge.wire.errors import error_response
from edge.wire.messages import Reply
from edge.wire.timer_wheel import Timer, TimerWheel
from edge.wire.transports import BufferedConnection

HANDSHAKE_S: Final = 10.0
"""The seconds that a client has to complete its TLS handshake with the gateway.

Upstream connections use their connect timeout instead.
"""

_SHUTDOWN_S: Final = 30.0
"""The seconds that a peer has to answer a TLS close_notify, as in asyncio and uvloop."""

_FLUSH_S: Final = 1.0
"""The seconds allowed to send a TLS alert or remaining output, before the connection is aborted."""

_MAX_DISCARDED_BYTES: Final = 1024 * 1024
"""The most input bytes to discard while closing. A peer that sends more is not awaiting a response."""

_RECORD_BYTES: Final = 16 * 1024
"""The most plaintext bytes in one TLS record (RFC 8446, 5.1).

Data is passed to OpenSSL in pieces of this size, because its memory buffers (BIOs) never shrink.
"""

_CIPHER: Final = memoryview(bytearray(64 * 1024))
"""The buffer for TLS ciphertext that all connections share. Each read is consumed before the next."""

_DISCARD_BUFFER: Final = memoryview(bytearray(_RECORD_BYTES))

_HANDSHAKING: Final = 0
_OPEN: Final = 1
_CLOSING: Final = 2
_HALF_CLOSED: Final = 3
_ENDED: Final = 4


class TlsTransport(Timer):
    """The TLS layer of one connection, between its socket transport and its HTTP protocol, `inner`.

    It calls `on_handshake` once: with the handshake's error, or with None after calling
    `inner.connection_made`.
    """

    __slots__ = (
        "_discarded",
        "_fault",
        "_incoming",
        "_inner",
        "_loop",
        "_more",
        "_on_handshake",
        "_outgoing",
        "_paused",
        "_peer_ended",
        "_raw",
        "_read",
        "_state",
        "_tls",
        "_unread",
        "_wheel",
        "_write",
    )

    def __init__(
        self,
        inner: BufferedConnection,
        context: ssl.SSLContext,
        wheel: TimerWheel,
        on_handshake: Callable[[TlsTransport, Exception | None], None],
        server_name: str | None = None,
    ) -> None:
        """Set up TLS for *inner*, as a client of *server_name*, or as the server if that is None."""
        Timer.__init__(self)
        self._inner = inner
        self._wheel = wheel
        self._on_handshake: Callable[[TlsTransport, Exception | None], None] | None = on_handshake
        self._loop = asyncio.get_running_loop()
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(
            self._incoming, self._outgoing, server_side=server_name is None, server_hostname=server_name
        )
        # SSLObject's `read` and `write` only pass their arguments to this C object, at the cost of a call.
        native: Any = getattr(self._tls, "_sslobj", self._tls)
        self._read: Callable[[int, memoryview], int] = native.read
        self._write: Callable[[bytes | bytearray | memoryview], object] = native.write
        self._raw: asyncio.Transport | None = None
        self._state = _HANDSHAKING
        self._fault: Exception | None = None
        self._more = False  # OpenSSL may hold plaintext that did not fit the buffer
        self._unread = False  # part of a long read has not been fed to OpenSSL yet
        self._paused = False
        self._peer_ended = False
        self._discarded = 0

    # Event loop callbacks.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._raw = cast("asyncio.Transport", transport)  # always true for a stream connection
        if self._tls.server_side:
            self._wheel.arm(self, HANDSHAKE_S)
        self._handshake()

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - asyncio's signature
        return _CIPHER

    def buffer_updated(self, nbytes: int) -> None:
        if nbytes <= _RECORD_BYTES and self._state == _OPEN:
            self._incoming.write(_CIPHER[:nbytes])
            self._decrypt()
            return
        for begin in range(0, nbytes, _RECORD_BYTES):
            if self._state <= _CLOSING:
                self._unread = begin + _RECORD_BYTES < nbytes
                self._incoming.write(_CIPHER[begin : min(begin + _RECORD_BYTES, nbytes)])
                self._process_input()

    def data_received(self, data: bytes) -> None:
        """Process ciphertext from the socket, by copying it to the shared buffer for `buffer_updated`.

        The standard asyncio loop calls this, since it uses `get_buffer` only for BufferedProtocol subclasses.
        """
        view = memoryview(data)
        for begin in range(0, len(view), len(_CIPHER)):
            piece = view[begin : begin + len(_CIPHER)]
            _CIPHER[: len(piece)] = piece
            self.buffer_updated(len(piece))

    def eof_received(self) -> bool:
        if self._state != _HALF_CLOSED:
            self._end()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self._wheel.cancel(self)
        self._state = _ENDED
        self._raw = None
        if self._on_handshake is not None:
            self._report_handshake(self._fault or exc or ConnectionResetError())
        else:
            self._inner.connection_lost(self._fault or exc)

    def pause_writing(self) -> None:
        if self._on_handshake is None:
            self._inner.pause_writing()

    def resume_writing(self) -> None:
        if self._on_handshake is None:
            self._inner.resume_writing()

    def expire(self) -> None:
        self.abort()

    # The transport interface for the inner connection.

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send *data*, or drop it if the connection is closing."""
        raw, state = self._raw, self._state
        if state not in (_OPEN, _HALF_CLOSED) or raw is None or not data:
            return
        try:
            if len(data) <= _RECORD_BYTES:
                self._write(data)
                raw.write(self._outgoing.read())
            else:
                raw.writelines(self._records(memoryview(data)))
        except ssl.SSLError as error:
            self._fail(error)

    def close(self) -> None:
        """Send close_notify and wait for the peer's, discarding any other input."""
        raw, state = self._raw, self._state
        if state not in (_OPEN, _HALF_CLOSED) or raw is None:
            return
        self._send_close_notify()
        if self._peer_ended:
            self._end()
            return
        self._state = _CLOSING
        self._wheel.arm(self, _SHUTDOWN_S)
        if self._paused:
            self._paused = False
            raw.resume_reading()

    def abort(self) -> None:
        """Close immediately, without close_notify."""
        self._state = _ENDED
        if self._raw is not None:
            self._raw.abort()

    def can_write_eof(self) -> bool:
        """Return False, since this TLS transport cannot half-close. `close` lets the peer finish reading."""
        return False

    def is_closing(self) -> bool:
        state = self._state
        return state not in (_OPEN, _HALF_CLOSED) or self._raw is None or self._raw.is_closing()

    def pause_reading(self) -> None:
        """Stop reading from the socket and delivering data to `inner`."""
        if self._state == _OPEN and self._raw is not None:
            self._paused = True
            self._raw.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading. Buffered data is delivered in a later loop iteration."""
        if self._state == _OPEN and self._raw is not None:
            self._paused = False
            self._raw.resume_reading()
            if self._more or self._incoming.pending:
                self._loop.call_soon(self._process_input)

    def get_write_buffer_size(self) -> int:
        """Return the ciphertext bytes not yet passed to the kernel."""
        return self._raw.get_write_buffer_size() if self._raw is not None else 0

    def get_extra_info(self, name: str, default: object = None) -> object:
        """Return transport information by *name*, as asyncio's method does.

        `ssl_object` is the TLS session, and `unread` says whether input has yet to be delivered. Other names
        go to the plain transport.
        """
        if name == "ssl_object":
            return self._tls
        if name == "unread":
            return self._unread or self._more or self._incoming.pending > 0
        return self._raw.get_extra_info(name, default) if self._raw is not None else default

    # Internals.

    def _process_input(self) -> None:
        """Handshake, decrypt or discard new input, depending on the state."""
        if self._state == _HANDSHAKING:
            self._handshake()
            if not self._incoming.pending:
                return
        if self._state == _OPEN:
            self._decrypt()
        elif self._state == _CLOSING:
            self._discard()

    def _handshake(self) -> None:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            self._flush()
            return
        except ssl.SSLError as error:
            if error.reason == "HTTP_REQUEST" and self._raw is not None:
                self._outgoing.read()  # drop the alert, which a plaintext client cannot read
                self._raw.write(_plain_http())
            self._fail(error)
            return
        self._flush()
        self._wheel.cancel(self)
        self._state = _OPEN
        self._inner.connection_made(cast("asyncio.BaseTransport", self))  # duck-typed
        self._report_handshake(None)

    def _decrypt(self) -> None:
        """Deliver plaintext to `inner` until it pauses or the input runs out."""
        inner = self._inner
        while self._state == _OPEN and not self._paused:
            count = self._fill(inner.get_buffer(-1))
            if self._outgoing.pending:  # the answer to a KeyUpdate, or an alert
                self._flush()
            if count:
                inner.buffer_updated(count)
            if self._fault is not None:
                self._fail(self._fault)
            elif self._peer_ended:
                self._on_close_notify()
                return
            elif not self._more:
                return
        if self._state == _CLOSING:
            self._discard()

    def _fill(self, room: memoryview) -> int:
        """Decrypt pending TLS input into the buffer *room*, and return the number of plaintext bytes.

        This sets `_more` if the buffer is full, `_peer_ended` on close_notify, and `_fault` on a TLS error.
        """
        size, have = len(room), 0
        self._more = False
        try:
            while True:
                count = self._read(size - have, room[have:] if have else room)
                if not count:
                    self._peer_ended = True
                    break
                have += count
                if have == size:
                    self._more = True
                    break
                if not self._incoming.pending:
                    break
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLZeroReturnError:
            self._peer_ended = True
        except ssl.SSLError as error:
            self._fault = error
        return have

    def _discard(self) -> None:
        """Discard decrypted input while closing, and end the connection at the peer's close_notify.

        The connection is aborted if the peer sends more than 1 MiB first.
        """
        try:
            while count := self._read(_RECORD_BYTES, _DISCARD_BUFFER):
                self._discarded += count
                if self._discarded > _MAX_DISCARDED_BYTES:
                    self.abort()
                    return
        except ssl.SSLWantReadError:
            return
        except ssl.SSLError:
            pass
        self._end()

    def _records(self, data: memoryview) -> list[bytes]:
        pieces = []
        for begin in range(0, len(data), _RECORD_BYTES):
            self._write(data[begin : begin + _RECORD_BYTES])
            pieces.append(self._outgoing.read())
        return pieces

    def _on_close_notify(self) -> None:
        """Report EOF to `inner`, and close unless it still has a response to write."""
        if self._state == _OPEN:
            self._state = _HALF_CLOSED
            if not self._inner.eof_received():
                self.close()

    def _send_close_notify(self) -> None:
        with suppress(ssl.SSLError):  # unwrap raises until the peer answers, which it may never do
            self._tls.unwrap()
        self._flush()

    def _fail(self, error: Exception) -> None:
        """Send OpenSSL's alert and close."""
        self._fault = error
        self._flush()
        self._end()

    def _end(self) -> None:
        """Close after flushing the output, with a timeout."""
        self._state = _ENDED
        if self._raw is not None:
            self._wheel.arm(self, _FLUSH_S)
            self._raw.close()

    def _flush(self) -> None:
        if self._raw is not None and self._outgoing.pending:
            self._raw.write(self._outgoing.read())

    def _report_handshake(self, error: Exception | None) -> None:
        on_handshake, self._on_handshake = self._on_handshake, None
        if on_handshake is not None:
            on_handshake(self, error)


def _plain_http() -> bytes:
    """Encode the plaintext 400 response for a client that sent HTTP to a TLS port."""
    response = error_response(400, "https_required")
    reply = Reply(response.status, [*response.fields], local=True)
    framing = b"content-length: %d\r\nconnection: close\r\n" % len(response.body)
    return reply_head(reply, framing) + response.body


def as_protocol(secure: TlsTransport) -> asyncio.BaseProtocol:
    """Return *secure* typed as an asyncio protocol.

    TlsTransport does not inherit from BaseProtocol, so that it can be compiled.
    """
    return cast("asyncio.BaseProtocol", secure)
