"""Parse upstream responses, without I/O.

Call `expect` per request, then `feed`, which fills `reply`, `pieces` or `raw`, and `complete`. 1xx responses
are skipped, except that 101 or a declared body is an error. Ambiguous framing sets `faulty`, and the
connection must not be reused.

Reads that hold only complete chunks bypass llhttp, as do the usual heads where the C extension is built.
"""

from typing import Final

import httptools

from edge.wire.chunks import chunk_payloads, scan_chunks
from edge.wire.framing import BodyFraming, body_framing
from edge.wire.header_names import HOP_BY_HOP, connection_options, normalise
from edge.wire.messages import Reply
from edge.wire.native import PARSE_RESPONSE, ParseResponse

_MAX_HEAD_BYTES: Final = 64 * 1024
"""The most bytes in the head of an upstream response, including any 1xx heads before it.

nginx allows 4-8 KiB and Envoy 60 KiB.
"""


# These save the lookup of an Enum member for each request.
_LENGTH: Final = BodyFraming.LENGTH
_CLOSE: Final = BodyFraming.CLOSE
_HEAD: Final = BodyFraming.HEAD
_LAST_CHUNK: Final = BodyFraming.LAST_CHUNK
_LF: Final = 0x0A

_CONNECTION_HEADERS: Final = frozenset((*HOP_BY_HOP, b"content-length"))


class ResponseParser:
    """The incremental response parser of one upstream connection.

    until: the body framing; None before the head.
    length: Content-Length as sent, even without a body.
    pieces: body data of the last read, for the caller to take.
    raw, raw_bytes: instead of `pieces`, complete chunks with their framing, and their payload size.
    excess: true if the upstream sent bytes beyond its response, so the connection must not be reused.
    reusable: once `complete`, whether the connection can carry another request.
    """

    __slots__ = (
        "_between_chunks",
        "_between_messages",
        "_chunk_is_over",
        "_fields",
        "_head_bytes",
        "_hop_headers",
        "_in_head",
        "_method",
        "_names",
        "_native",
        "_parser",
        "_received",
        "complete",
        "excess",
        "faulty",
        "length",
        "pieces",
        "raw",
        "raw_bytes",
        "reply",
        "reusable",
        "until",
    )

    def __init__(self, native: ParseResponse | None = PARSE_RESPONSE) -> None:
        self._native = native
        self._between_messages = True  # llhttp would take the next byte as the start of a response
        self._parser: httptools.HttpResponseParser | None = httptools.HttpResponseParser(self)
        self._method = b""
        self._head_bytes = 0
        self._in_head = False
        self._between_chunks = self._chunk_is_over = False
        self.raw: bytes | None = None
        self.raw_bytes = 0
        self._fields: list[tuple[bytes, bytes]] = []
        self._names: list[bytes] = []  # of the last head, and `_received` as a set
        self._received: frozenset[bytes] = frozenset()
        self._hop_headers: dict[bytes, bytes] = {}
        self.pieces: list[bytes] = []
        self.reply: Reply | None = None
        self.until: BodyFraming | None = None
        self.length: bytes | None = None
        self.complete = True
        self.excess = self.faulty = self.reusable = False

    def expect(self, method: bytes) -> None:
        """Prepare for the response to a request with *method*."""
        self._method = method
        self._head_bytes = 0
        self._in_head = True
        self._between_chunks = self._chunk_is_over = False
        self.reply = None
        self.complete = False

    @property
    def has_begun(self) -> bool:
        """Whether any byte of the response has arrived."""
        return self._head_bytes > 0

    def close(self) -> None:
        """Stop parsing and break the reference cycle with httptools."""
        self._parser = None

    def collect(self) -> bytes:
        """Return the response body received but not yet forwarded, and keep it in `pieces`."""
        if self.raw is not None:
            self.pieces += chunk_payloads(self.raw)
            self.raw = None
        return b"".join(self.pieces)

    def feed(self, data: bytes) -> None:
        """Parse the next bytes from the upstream into `reply`, `pieces` or `raw`, and `complete`.

        An invalid response sets `faulty`, and bytes after the end of the response set `excess`.
        """
        if self._between_chunks:
            end, data_bytes = scan_chunks(data, 0)
            if end == len(data):
                self.raw, self.raw_bytes = data or None, data_bytes
                return
        if self.reply is None:
            self.faulty = self.faulty or self._head_bytes >= _MAX_HEAD_BYTES
            self._head_bytes += len(data)
        if self.faulty:
            return
        if self.complete or self._parser is None:
            self.excess = True
            return
        if self._native is not None and self._between_messages and self._method != b"HEAD":
            data = self._take_head(self._native, data)
            if not data:
                return
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError, httptools.HttpParserUpgrade:
            # After a complete response this is only excess: keep the response and drop the connection.
            self.excess = self.complete
            self.faulty = not self.complete
        if self.until is _LAST_CHUNK:
            self._between_chunks = self._is_between_chunks(data[-1])

    def _take_head(self, native: ParseResponse, data: bytes) -> bytes:
        """Parse a response head with the C extension into `reply`, and return the bytes left for llhttp.

        That is nothing for a whole response, all of *data* if the extension declines the head, and otherwise
        the body behind a dummy head with its framing.
        """
        head = native(data, _MAX_HEAD_BYTES)
        if head is None:
            return data
        status, fields, self.length, length, body_at = head
        self.reply = Reply(status, fields, received=self._name_set(fields))
        self._in_head, self.reusable, self._chunk_is_over = False, True, length < 0
        self.until = _LAST_CHUNK if length < 0 else _LENGTH
        body = data[body_at:]
        if len(body) != length:
            framing = b"transfer-encoding: chunked" if length < 0 else b"content-length: %d" % length
            return b"HTTP/1.1 200 OK\r\n%b\r\n\r\n%b" % (framing, body)
        if body:
            self.pieces.append(body)
        self.complete = True
        return b""

    def _is_between_chunks(self, last_byte: int) -> bool:
        """Return whether the llhttp parser has stopped exactly between two chunks of a chunked body.

        That is so if its last callback ended the head or a chunk, and *last_byte*, the last byte parsed, is
        LF. Any further input that ended in LF would have triggered another callback.
        """
        return self._chunk_is_over and last_byte == _LF and not self.complete and not self.faulty

    def _name_set(self, fields: list[tuple[bytes, bytes]]) -> frozenset[bytes]:
        """Return the set of header names in *fields*, reusing the previous set if they are the same.

        Filters use it as a cache key, and an identical object is the fastest match.
        """
        names = [name for name, _ in fields]
        if names != self._names:
            self._names, self._received = names, frozenset(names)
        return self._received

    def end(self) -> bool:
        """Handle the upstream's EOF, and return whether the response is complete."""
        if self.until is BodyFraming.CLOSE and not self.complete and not self.faulty:
            self.complete = True
        return self.complete

    # llhttp callbacks. They must not raise.

    def on_message_begin(self) -> None:
        self._between_messages = False
        if self.complete:
            self.excess = True

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self._in_head:
            return  # trailers, which may be discarded (RFC 9110, 6.5.1)
        name = normalise(name)
        if name in _CONNECTION_HEADERS:
            hop_headers = self._hop_headers
            value = value.rstrip()  # llhttp leaves the blanks that RFC 9112, 5.1 excludes
            hop_headers[name] = hop_headers[name] + b", " + value if name in hop_headers else value
        elif name:
            self._fields.append((name, value))

    def on_headers_complete(self) -> None:
        parser, fields, hop_headers = self._parser, self._fields, self._hop_headers
        self._in_head, self._fields, self._hop_headers = False, [], {}
        if self.complete or self.faulty or self.reply is not None or parser is None:
            return
        status = parser.get_status_code()
        coding, length = hop_headers.get(b"transfer-encoding"), hop_headers.get(b"content-length")
        if status < 200:
            self._in_head = True
            self.faulty = status == 101 or coding is not None or length not in (None, b"0")
            return
        self.length = length
        minor = 1 if parser.get_http_version() == "1.1" else 0
        until = self.until = body_framing(self._method, status, minor, length, coding)
        self._chunk_is_over = until is _LAST_CHUNK
        if until is None or status > 599:
            self.faulty = True
            return
        self.reusable = until is not _CLOSE and parser.should_keep_alive()
        if b"connection" in hop_headers:
            listed = connection_options(hop_headers[b"connection"])
            fields = [pair for pair in fields if pair[0] not in listed]
        self.reply = Reply(status, fields, received=self._name_set(fields))
        if until is _HEAD:
            self.complete = True
            if status not in (204, 304):
                # The parser does not know that this answers a HEAD and waits for a body.
                self._parser = httptools.HttpResponseParser(self)

    def on_body(self, piece: bytes) -> None:
        if self.complete:
            self.excess = True
        elif not self.faulty:
            self.pieces.append(piece)

    def on_chunk_header(self) -> None:
        self._chunk_is_over = False

    def on_chunk_complete(self) -> None:
        self._chunk_is_over = True

    def on_message_complete(self) -> None:
        self._between_messages = self._parser is not None and self._parser.should_keep_alive()
        if self.reply is not None:
            self.complete = True
