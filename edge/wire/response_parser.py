"""Parse upstream responses, without I/O.

Call `expect` per request, then `feed`, which fills `reply`, `pieces` or `raw`, and `complete`. 1xx responses
are skipped, except that 101 is an error. Ambiguous framing sets `faulty`, and the connection must not be
reused.

Repeated heads and complete chunks bypass llhttp. If it is needed mid-stream, a dummy head first puts it in
chunked mode.
"""

from __future__ import annotations

from typing import Final

import httptools

from edge.wire.chunks import LAST_CHUNK, scan_chunks
from edge.wire.framing import BodyFraming, body_framing
from edge.wire.header_names import HOP_BY_HOP, connection_options, field_name
from edge.wire.messages import Reply, ResponseHeaderCache
from edge.wire.repeats import HeadPattern, chunked_pattern, fixed_length_pattern

_MAX_HEAD_BYTES: Final = 64 * 1024
"""The response head limit, including 1xx heads. nginx allows 4-8 KiB and Envoy 60 KiB."""

_MAX_BACKOFF: Final = 255

_ANY_STREAM: Final = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"
"""Puts the parser in chunked mode after the real, already validated head bypassed it."""

_NONE: Final[dict[bytes, bytes]] = {}

# On Python 3.11 an Enum member lookup costs as much as a call.
_LENGTH: Final = BodyFraming.LENGTH
_CLOSE: Final = BodyFraming.CLOSE
_HEAD: Final = BodyFraming.HEAD
_LAST_CHUNK: Final = BodyFraming.LAST_CHUNK
_LF: Final = 0x0A

_CONNECTION_HEADERS: Final = frozenset((*HOP_BY_HOP, b"content-length"))


class CachedHead:
    """The last cacheable response head, which changes every second with its Date.

    `skip` backs off exponentially while cached heads go unused, so an endpoint that never repeats costs no
    more.
    """

    __slots__ = ("_backoff", "_reply", "pattern", "skip", "was_used")

    def __init__(self) -> None:
        self.pattern: HeadPattern | None = None
        self._reply = Reply(200, [])
        self.was_used = False
        self.skip = self._backoff = 0

    def is_due(self) -> bool:
        """Return whether to cache this response's head. Call once per response."""
        if self.skip:
            self.skip -= 1
            return False
        self._backoff = 0 if self.was_used else min(2 * self._backoff + 1, _MAX_BACKOFF)
        self.skip, self.was_used = self._backoff, False
        return True

    def keep(self, reply: Reply, pattern: HeadPattern | None) -> None:
        """Cache a head before any filter modifies it."""
        self.pattern = pattern
        fields = reply.fields.copy()
        self._reply = Reply(reply.status, fields, received=reply.received, passed=ResponseHeaderCache(fields))

    def body_at(self, read: bytes) -> int:
        """Return the body offset if *read* matches the cached head; otherwise 0."""
        return 0 if self.pattern is None else self.pattern.body_at(read)

    def clone(self) -> Reply:
        """Return a copy of the cached head."""
        self.was_used = True
        before = self._reply
        return Reply(before.status, before.fields.copy(), received=before.received, passed=before.passed)


class ResponseHeadCache:
    """An endpoint's cached response heads, shared by its connections."""

    __slots__ = ("chunked", "fixed_length")

    def __init__(self) -> None:
        self.fixed_length = CachedHead()
        self.chunked = CachedHead()


class ResponseParser:
    """The incremental response parser of one upstream connection.

    until: the body framing; None before the head.
    length: Content-Length as sent, even without a body.
    pieces: body data of the last read, for the caller to take.
    raw, raw_bytes: instead of `pieces`, complete chunks with their framing, and their payload size. Includes
        the final chunk once `complete`.
    excess: unsolicited bytes arrived.
    reusable: once `complete`, whether the connection can carry another request.
    """

    __slots__ = (
        "_between_chunks",
        "_cache",
        "_chunk_is_over",
        "_fields",
        "_head_bytes",
        "_hop_headers",
        "_in_head",
        "_method",
        "_parser",
        "_parser_bypassed",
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

    def __init__(self, cache: ResponseHeadCache | None = None) -> None:
        self._parser: httptools.HttpResponseParser | None = httptools.HttpResponseParser(self)
        self._cache = cache or ResponseHeadCache()
        self._method = b""
        self._head_bytes = 0
        self._in_head = False
        self._between_chunks = self._chunk_is_over = False
        self._parser_bypassed = False  # llhttp has seen nothing of this response
        self.raw: bytes | None = None
        self.raw_bytes = 0
        self._fields: list[tuple[bytes, bytes]] = []
        self._hop_headers: dict[bytes, bytes] | None = None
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
        self._between_chunks = self._chunk_is_over = self._parser_bypassed = False
        self._fields = []
        self._hop_headers = None
        self.reply = None
        self.complete = False

    @property
    def has_begun(self) -> bool:
        """Whether any byte of the response has arrived."""
        return self._head_bytes > 0

    def close(self) -> None:
        """Stop parsing and break the reference cycle with httptools."""
        self._parser = None

    def feed(self, data: bytes) -> None:
        """Parse *data*, setting `faulty` or `excess` if it is invalid."""
        if self._between_chunks and self._are_chunks(data, 0, may_end=self._parser_bypassed):
            return
        is_first = not self._head_bytes and not self.complete and self._method == b"POST"
        if is_first and self._is_repeat(data):
            return
        if self.reply is None:
            self.faulty = self.faulty or self._head_bytes >= _MAX_HEAD_BYTES
            self._head_bytes += len(data)
        if self.faulty:
            return
        if self.complete or self._parser is None:
            self.excess = True
            return
        try:
            if self._parser_bypassed:
                self._parser_bypassed = False
                self._parser.feed_data(_ANY_STREAM)
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            # After a complete response this is only excess: keep the response and drop the connection.
            self.excess = self.complete
            self.faulty = not self.complete
        if self.until is _LAST_CHUNK:
            self._between_chunks = self._is_between_chunks(data[-1])
        if is_first:
            self._cache_head(data)

    def _are_chunks(self, read: bytes, at: int, *, may_end: bool) -> bool:
        """If the rest of *read* is complete chunks, store them in `raw` and return True.

        may_end: accept the final chunk too, because llhttp is not waiting for it.
        """
        end, data_bytes = scan_chunks(read, at)
        if end != len(read):
            if not may_end or read[end:] != LAST_CHUNK:
                return False
            self.complete = True
            self._between_chunks = False
        if at < len(read):
            self.raw = read[at:] if at else read
            self.raw_bytes = data_bytes
        return True

    def _is_between_chunks(self, last_byte: int) -> bool:
        """Return whether llhttp is exactly at a chunk boundary.

        Its last callback must have ended the head or a chunk. Any further input ending in LF would have
        triggered another callback.
        """
        return self._chunk_is_over and last_byte == _LF and not self.complete and not self.faulty

    def _is_repeat(self, read: bytes) -> bool:
        """If *read* is a cached head followed by a recognisable body, set the response and return True."""
        if self._parser is None:
            return False
        cache = self._cache
        body_at = cache.fixed_length.body_at(read)
        if body_at:
            self.reply = cache.fixed_length.clone()
            self.until = _LENGTH
            self.length = b"%d" % (len(read) - body_at)
            self.pieces.append(read[body_at:])
            self.complete = True
        else:
            body_at = cache.chunked.body_at(read)
            if not body_at or not self._are_chunks(read, body_at, may_end=True):
                return False
            self.reply = cache.chunked.clone()
            self.until = _LAST_CHUNK
            self.length = None
            self._in_head = False
            self._parser_bypassed = self._chunk_is_over = True
            self._between_chunks = not self.complete
        self._head_bytes = len(read)
        self.reusable = True
        return True

    def _cache_head(self, read: bytes) -> None:
        """Cache the head at the start of *read*, if the response is valid and keeps the connection alive."""
        reply, cached = self.reply, self._cache.fixed_length
        if reply is None or not self.reusable or self.excess or self.faulty:
            return
        if self.until is _LAST_CHUNK:
            cached = self._cache.chunked
            if cached.is_due():
                cached.keep(reply, chunked_pattern(read, sum(map(len, self.pieces)), is_whole=self.complete))
        elif self.complete and self.until is _LENGTH and cached.is_due():
            cached.keep(reply, fixed_length_pattern(read, sum(map(len, self.pieces))))

    def end(self) -> bool:
        """Handle the upstream's EOF, and return whether the response is complete."""
        if self.until is BodyFraming.CLOSE and not self.complete and not self.faulty:
            self.complete = True
        return self.complete

    # llhttp callbacks. They must not raise.

    def on_message_begin(self) -> None:
        if self.complete:
            self.excess = True

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self._in_head:
            return  # trailers, which may be discarded (RFC 9110, 6.5.1)
        name = field_name(name)
        if name in _CONNECTION_HEADERS:
            hop_headers = self._hop_headers = self._hop_headers or {}
            value = value.rstrip()  # llhttp leaves the blanks that RFC 9112, 5.1 excludes
            hop_headers[name] = hop_headers[name] + b", " + value if name in hop_headers else value
        elif name:
            self._fields.append((name, value))

    def on_headers_complete(self) -> None:
        parser, fields, hop_headers = self._parser, self._fields, self._hop_headers or _NONE
        self._in_head = False
        self._hop_headers = None
        if self.complete or self.reply is not None or parser is None:
            return  # `reply` is already set when this is the dummy head
        status = parser.get_status_code()
        if status < 200:
            self._in_head = True
            self._fields = []
            self.faulty = self.faulty or status == 101
            return
        coding = hop_headers.get(b"transfer-encoding")
        length = self.length = hop_headers.get(b"content-length")
        if status == 200 and self._method == b"POST" and coding is None and length and length.isdigit():
            self.until = _LENGTH  # fast path for body_framing's usual result
        else:
            minor = 1 if coding is None or parser.get_http_version() == "1.1" else 0
            self.until = body_framing(self._method, status, minor, length, coding)
        until = self.until
        self._chunk_is_over = until is _LAST_CHUNK
        if until is None or status > 599:
            self.faulty = True
            return
        self.reusable = until is not _CLOSE and parser.should_keep_alive()
        if b"connection" in hop_headers:
            fields = _end_to_end(fields, hop_headers[b"connection"])
        self.reply = Reply(status, fields)
        if until is _HEAD:
            self.complete = True
            if status not in (204, 304):
                # The parser does not know that this answers a HEAD and waits for a body.
                self._parser = httptools.HttpResponseParser(self)

    def on_body(self, piece: bytes) -> None:
        if self.complete:
            self.excess = True
        else:
            self.pieces.append(piece)

    def on_chunk_header(self) -> None:
        self._chunk_is_over = False

    def on_chunk_complete(self) -> None:
        self._chunk_is_over = True

    def on_message_complete(self) -> None:
        if self.reply is not None:
            self.complete = True


def _end_to_end(fields: list[tuple[bytes, bytes]], connection: bytes) -> list[tuple[bytes, bytes]]:
    if connection.lower() in (b"keep-alive", b"close"):
        return fields
    names = connection_options(connection)
    return [pair for pair in fields if pair[0] not in names]
