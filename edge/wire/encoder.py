"""Encode HTTP/1.1 heads and chunks."""

from email.utils import formatdate
from http import HTTPStatus
from typing import Final

from edge.wire.messages import Reply, Request, UnsafeField
from edge.wire.native import ENCODE_HEAD, Fields

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"

_REASONS: Final = {status.value: status.phrase.encode() for status in HTTPStatus}
STATUS_LINES: Final = {n: b"HTTP/1.1 %d %b\r\n" % (n, _REASONS.get(n, b"Status")) for n in range(200, 600)}
"""The encoded status line for each status code, with the standard reason phrase.

The upstream's reason phrase is not forwarded, since it is meaningless and untrusted.
"""

_BODILESS: Final = frozenset((b"GET", b"HEAD", b"OPTIONS", b"DELETE"))


def host_line(authority: str) -> bytes:
    """Encode the part of a request head that is the same for all requests to one upstream cluster.

    That is the HTTP version which ends the request line, and the Host and Via headers, without the final
    CRLF.
    """
    return f" HTTP/1.1\r\nhost: {authority}\r\nvia: 1.1 praxis".encode("ascii")


def request_head(request: Request, prefix: bytes, withheld: bytes = b"") -> bytes:
    """Encode an upstream request head, without the header named *withheld*.

    *prefix* is the cluster's `host_line`.
    """
    fields = request.fields
    if withheld:
        fields = {name: value for name, value in fields.items() if name != withheld}
    size = len(request.body)
    framing = b"content-length: %d\r\n" % size if size or request.method not in _BODILESS else b""
    return _head(b"%b %b%b\r\n" % (request.method, request.target, prefix), fields, framing)


def reply_head(reply: Reply, framing: bytes) -> bytes:
    """Encode a response head. *framing* holds the complete length and Connection lines."""
    end = framing if reply.local else b"via: 1.1 praxis\r\n" + framing
    return _head(STATUS_LINES[reply.status], reply.fields, end)


def _head(start: bytes, fields: Fields, end: bytes) -> bytes:
    head = None if ENCODE_HEAD is None else ENCODE_HEAD(start, fields, end)
    return join_head(start, fields, end) if head is None else head


def join_head(start: bytes, fields: Fields, end: bytes) -> bytes:
    """Encode *fields* between the complete lines *start* and *end*, and add the blank line.

    Raises UnsafeField for a CR or LF in a field, which only a filter that skips `check_field` can cause.
    """
    pairs = fields.items() if isinstance(fields, dict) else fields
    lines = b"".join([b"%b: %b\r\n" % pair for pair in pairs])
    if lines.count(b"\r") != len(fields) or lines.count(b"\n") != len(fields):
        raise UnsafeField("a header contains a line break")
    return b"%b%b%b\r\n" % (start, lines, end)


def chunk(data: bytes) -> bytes:
    """Encode one chunk. Empty data gives no bytes, since an empty chunk would end the body."""
    return b"%x\r\n%b\r\n" % (len(data), data) if data else b""


def date(wall_s: float) -> bytes:
    """Format a Date header value (RFC 9110, 5.6.7)."""
    return formatdate(wall_s, usegmt=True).encode()
