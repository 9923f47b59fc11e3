"""Parse, validate and bound client requests, without I/O.

`feed` appends to `requests`, whose last entry may be incomplete. An invalid request carries a `fault` and
ends parsing, since later message boundaries cannot be trusted.

The C extension, where it is built, reads the usual heads. llhttp reads all others, and every body that does
not arrive whole with its head.

A large body of known length is read directly into the buffer from `room`, so it is copied only once.
Everything else uses one process-wide buffer, of which no view may be kept.
"""

from collections import deque
from typing import Final

import httptools

from edge.wire.faults import LocalFault
from edge.wire.framing import is_host, strip_framing, use_origin_form, validate_head
from edge.wire.header_names import normalise
from edge.wire.limits import Limits
from edge.wire.messages import NOTHING, Request
from edge.wire.native import PARSE_REQUEST, ParseRequest

SCRATCH_BYTES: Final = 64 * 1024
SCRATCH: Final = memoryview(bytearray(SCRATCH_BYTES))
"""The socket read buffer that all connections share. Each read is consumed before the next."""

_DIRECT_BYTES: Final = SCRATCH_BYTES
"""The size above which a request body is read directly into its own buffer, to save a copy."""

_INITIAL_BUFFER_BYTES: Final = 256 * 1024
"""A large body's buffer starts at this size, so a declared length alone reserves little."""

_GROWTH: Final = bytes(1024 * 1024)

_OVERHEAD_BYTES: Final = 16 * 1024
_OVERHEAD_RATIO: Final = 8
"""The bytes of chunk framing (sizes, extensions, trailers) allowed per byte of a request body.

`_OVERHEAD_BYTES` more are allowed per request. One-byte chunks need a ratio of five. Node and Go also limit
extensions to 16 KiB.
"""

_STRIPPED_FIELDS: Final = 3
"""The number of request headers that the C extension's parser omits from its result.

They are Host, Content-Length and Connection, which still count towards the limit on a request's headers.
"""

BAD_REQUEST: Final = LocalFault(400, "bad_request", "The bytes received are not a valid HTTP/1.1 request.")
HEAD_TOO_LARGE: Final = LocalFault(431, "head_too_large", "The request headers are too large.")
CHUNK_OVERHEAD: Final = LocalFault(400, "bad_framing", "The chunked encoding has too much overhead.")
UNKNOWN_METHOD: Final = LocalFault(501, "method_not_supported", "This method is not supported.")


class IncomingRequest(Request):
    """A request being parsed.

    complete: true once `body` holds the whole body.
    received: body bytes so far.
    parts: the body so far, once it has arrived in several pieces.
    expects_continue: the client waits for 100 Continue.
    keep_alive: the client did not ask to close.
    fault: why the request is invalid, or None; set before `complete` and never cleared.
    """

    __slots__ = ("complete", "expects_continue", "fault", "keep_alive", "parts", "raw_bytes", "received")

    def __init__(self, target: bytes) -> None:
        self.method = self.host = self.body = b""
        self.target = target
        self.fields = {}
        self.minor = 1
        self.repeated = NOTHING
        self.declared_length = self.received = self.raw_bytes = 0
        self.complete = self.expects_continue = False
        self.keep_alive = True
        self.fault: LocalFault | None = None
        self.parts: bytearray | None = None
        self._path = None


class RequestParser:
    """The incremental request parser of one client connection."""

    __slots__ = (
        "_between_messages",
        "_head_completed",
        "_in_head",
        "_large_bytes",
        "_limits",
        "_native",
        "_parser",
        "_read_bytes",
        "_repeated",
        "_request",
        "_skips_head",
        "closed",
        "head_bytes",
        "large",
        "requests",
    )

    def __init__(self, limits: Limits, native: ParseRequest | None = PARSE_REQUEST) -> None:
        self.requests: deque[IncomingRequest] = deque()
        self.closed = False
        """Parsing has stopped, after an invalid request or too many pipelined ones."""
        self._limits = limits
        self._native = native
        self._between_messages = True  # llhttp would take the next byte as the start of a request
        self._parser: httptools.HttpRequestParser | None = httptools.HttpRequestParser(self)
        self._request = IncomingRequest(b"")
        self._repeated: set[bytes] | None = None
        self._in_head = False
        self._read_bytes = 0  # bytes of the read in progress
        self._head_completed = False  # during the current read
        self.head_bytes = 0
        """Bytes received so far of an incomplete head."""
        self._skips_head = False  # llhttp's next head is a `_dummy_head`
        self._large_bytes = 0
        self.large: bytearray | None = None
        """The buffer of a large body. While it is set, read into `room` and then call `filled`."""

    def close(self) -> None:
        """Stop parsing and break the reference cycle with httptools."""
        self.closed = True
        self._parser = None
        self.large = None

    def feed(self, data: bytes) -> None:
        """Parse *data*, in pieces small enough for the size limits to be enforced."""
        if len(data) <= SCRATCH_BYTES:
            self._parse(data)
            return
        view = memoryview(data)
        while view:
            count = min(len(view), SCRATCH_BYTES)
            if self.large is None:
                self._parse(view[:count].tobytes())
            else:
                room = self.room()
                count = min(len(room), count)
                room[:count] = view[:count]
                del room  # a live view prevents resizing the buffer
                self.filled(count)
            view = view[count:]

    def _parse(self, data: bytes) -> None:
        parser = self._parser
        if parser is None or self.closed:
            return
        self._read_bytes = len(data)
        self._head_completed = False
        if self._native is not None and self._between_messages and not self.requests:
            data = self._take_head(self._native, data)
            if not data and self._head_completed:
                return
        try:
            parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._decline_upgrade(data[upgrade.args[0] :])
        except httptools.HttpParserInvalidMethodError:
            self._fail(UNKNOWN_METHOD)
        except httptools.HttpParserError:
            self._fail(BAD_REQUEST)
        else:
            if not self._request.complete:
                self._enforce_limits()

    def _take_head(self, native: ParseRequest, data: bytes) -> bytes:
        """Parse a request head with the C extension, queue the request, and return the bytes for llhttp.

        That is nothing if *data* is exactly one whole request, and otherwise the bytes after the head, behind
        a dummy head with the body's length. If the extension declines the head, or it is over a limit or has
        an invalid Host, nothing is queued and all of *data* is returned.
        """
        limits = self._limits
        head = native(data, limits.head_bytes)
        if head is None:
            return data
        method, target, host, fields, length, body_at = head
        is_over_limit = len(target) > limits.target_bytes or len(fields) + _STRIPPED_FIELDS > limits.fields
        if is_over_limit or not is_host(host):
            return data
        request = self._request = IncomingRequest(target)
        request.method, request.host, request.fields, request.declared_length = method, host, fields, length
        self.requests.append(request)
        self.head_bytes, self._head_completed = 0, True
        if len(data) - body_at != length:
            self._skips_head = True
            return _dummy_head(length) + data[body_at:]
        request.body, request.received, request.complete = data[body_at:], length, True
        return b""

    def _decline_upgrade(self, rest: bytes) -> None:
        """Continue as HTTP/1.1 after an h2c offer. Other upgrades have already been rejected.

        llhttp stops after such a head and skips its body, so a new parser takes over.
        """
        if not self._skips_head:
            self._fail(UNKNOWN_METHOD)
            return
        parser = self._parser = httptools.HttpRequestParser(self)
        parser.feed_data(_dummy_head(self._request.declared_length))
        self._parse(rest)

    def room(self) -> memoryview:
        """Return a non-empty buffer for the next read: part of a large body, or the shared one."""
        large = self.large
        if large is None:
            return SCRATCH
        if self._large_bytes == len(large):
            large.extend(_GROWTH[: self._request.declared_length - len(large)])
        return memoryview(large)[self._large_bytes :]

    def filled(self, count: int) -> bool:
        """Record that *count* bytes were read into `room`, and return whether the body is complete."""
        request, large = self._request, self.large
        self._large_bytes += count
        request.received += count
        if large is not None and self._large_bytes == request.declared_length:
            request.body = large
            request.complete = True
            self.large = None
            # Replace the parser, which is still waiting for the body that bypassed it.
            self._parser = httptools.HttpRequestParser(self)
            self._between_messages = True
        return request.complete

    # llhttp callbacks. They must not raise.

    def on_message_begin(self) -> None:
        self._between_messages = False

    def on_url(self, url: bytes) -> None:
        if self._in_head:
            self._request.target += url
        elif not self._skips_head:
            self._in_head = True
            self._request = IncomingRequest(url)

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self._in_head:
            return  # trailers, which may be discarded (RFC 9110, 6.5.1)
        name, value = normalise(name), value.rstrip()  # llhttp leaves the blanks that RFC 9112, 5.1 excludes
        if name in self._request.fields:
            self._join_repeated(name, value)
        elif name:
            self._request.fields[name] = value

    def on_headers_complete(self) -> None:
        parser, request = self._parser, self._request
        self._in_head = False
        if parser is None or self.closed or self._skips_head:
            self._skips_head = False
            return
        head_bytes, self.head_bytes = self.head_bytes + self._read_bytes, 0
        self._head_completed = True
        if self.requests and len(self.requests) >= self._limits.pipelined:
            self.closed = True
            return
        self.requests.append(request)
        request.method = parser.get_method()
        self._validate(request, parser, head_bytes)

    def on_body(self, piece: bytes) -> None:
        request = self._request
        if not request.received:
            request.body = piece
        elif request.parts is None:
            request.parts = bytearray(request.body) + piece
        else:
            request.parts.extend(piece)
        request.received += len(piece)

    def on_message_complete(self) -> None:
        if self._skips_head:
            return
        self._between_messages = self._parser is not None and self._parser.should_keep_alive()
        request = self._request
        if request.parts is not None:
            request.body = request.parts if request.received > _DIRECT_BYTES else bytes(request.parts)
            request.parts = None
        if request.declared_length < 0:
            request.declared_length = request.received
        request.complete = True

    def _validate(
        self, request: IncomingRequest, parser: httptools.HttpRequestParser, head_bytes: int
    ) -> None:
        """Check a parsed request head, and set `request.fault` and stop parsing if it is invalid.

        A valid head has its framing and hop-by-hop headers removed.
        """
        version = parser.get_http_version()
        if version != "1.1":
            request.minor = 0 if version == "1.0" else -1
        request.keep_alive = parser.should_keep_alive()
        if self._repeated is not None:
            request.repeated = frozenset(self._repeated)
            self._repeated = None
        if head_bytes > self._limits.head_bytes and _head_size(request) > self._limits.head_bytes:
            request.fault = HEAD_TOO_LARGE
        else:
            use_origin_form(request)
            request.fault = validate_head(request, self._limits)
        if request.fault is not None:
            self.closed = True
        else:
            request.expects_continue = strip_framing(request)
            self._skips_head = parser.should_upgrade()

    def _join_repeated(self, name: bytes, value: bytes) -> None:
        """Join a repeated header with commas (RFC 9110, 5.3), or semicolons for Cookie (RFC 6265, 5.4)."""
        self._request.fields[name] += (b"; " if name == b"cookie" else b", ") + value
        if self._repeated is None:
            self._repeated = set()
        self._repeated.add(name)

    def _enforce_limits(self) -> None:
        """Reject an incomplete request whose head is too large, or whose chunks have too much overhead.

        If its body has a large declared length, switch to reading that body directly into its own buffer.
        """
        request = self._request
        if self._in_head or not self.requests or self.requests[-1] is not request:
            self.head_bytes += _head_size(request) if self._head_completed else self._read_bytes
            if self.head_bytes > self._limits.head_bytes:
                self._fail(HEAD_TOO_LARGE)
        elif request.declared_length > _DIRECT_BYTES:
            self._read_in_place(request)
        elif request.declared_length < 0:
            if not self._head_completed:  # the read that brought the head is not counted
                request.raw_bytes += self._read_bytes
            if request.raw_bytes > _OVERHEAD_BYTES + request.received * (1 + _OVERHEAD_RATIO):
                self._fail(CHUNK_OVERHEAD)

    def _read_in_place(self, request: IncomingRequest) -> None:
        large = bytearray(min(request.declared_length, _INITIAL_BUFFER_BYTES))
        start = request.parts or request.body
        have = len(start)
        large[:have] = start
        request.body, request.parts = b"", None
        self.large, self._large_bytes = large, have

    def _fail(self, fault: LocalFault) -> None:
        """Mark the current request as invalid, keeping the complete requests before it."""
        self.closed = True
        last = self.requests[-1] if self.requests else None
        if last is not None and last is self._request and not last.complete:
            last.fault = last.fault or fault
            return
        if last is not None and last.fault is not None:
            return
        broken = IncomingRequest(b"")
        broken.fault = fault
        self.requests.append(broken)


def _dummy_head(length: int) -> bytes:
    """Return a fake request head that makes llhttp expect a body of *length*, or chunks if negative.

    It stands in for a head that was parsed elsewhere, so that the body is not mistaken for another request.
    """
    framing = b"transfer-encoding: chunked" if length < 0 else b"content-length: %d" % length
    return b"POST / HTTP/1.1\r\n%b\r\n\r\n" % framing


def _head_size(request: IncomingRequest) -> int:
    """Estimate the size of a request head on the wire, from its target and parsed headers.

    The sizes of the socket reads can overstate it, since a read may also hold a body or another request.
    """
    return len(request.target) + sum(len(name) + len(value) + 4 for name, value in request.fields.items())
