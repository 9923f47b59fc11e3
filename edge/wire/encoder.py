"""Encode HTTP/1.1 heads and chunks."""

from __future__ import annotations

from email.utils import formatdate
from http import HTTPStatus
from typing import Final

from edge.wire.messages import Reply, Request

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
_CRLF: Final = b"\r\n"

_REASONS: Final = {status.value: status.phrase.encode() for status in HTTPStatus}
STATUS_LINES: Final = {n: b"HTTP/1.1 %d %b\r\n" % (n, _REASONS.get(n, b"Status")) for n in range(200, 600)}
"""The upstream's reason phrase is not forwarded, since it is meaningless and untrusted."""

_BODILESS: Final = frozenset((b"GET", b"HEAD", b"OPTIONS", b"DELETE"))


def host_line(authority: str) -> bytes:
    """Encode the per-cluster part of a request head: version, Host and Via, without the final CRLF."""
    return f" HTTP/1.1\r\nhost: {authority}\r\nvia: 1.1 praxis".encode("ascii")


def request_head(request: Request, prefix: bytes) -> list[bytes]:
    """Encode an upstream request head as a list of pieces. *prefix* is the cluster's `host_line`."""
    lines = [b"%b %b%b\r\n" % (request.method, request.target, prefix)]
    for name, value in request.fields.items():
        lines.append(b"%b: %b\r\n" % (name, value))
    body = request.body
    if not body and request.method in _BODILESS:
        lines.append(_CRLF)
    else:
        lines.append(b"content-length: %d\r\n\r\n" % len(body))
    return lines


def reply_head(reply: Reply, framing: bytes) -> list[bytes]:
    """Encode a response head as pieces. *framing* holds the complete length and Connection lines."""
    lines = [STATUS_LINES[reply.status]]
    for name, value in reply.fields:
        lines.append(b"%b: %b\r\n" % (name, value))
    if not reply.local:
        lines.append(b"via: 1.1 praxis\r\n")
    lines.append(framing)
    lines.append(_CRLF)
    return lines


def chunk(data: bytes) -> bytes:
    """Encode one chunk. Empty data gives no bytes, since an empty chunk would end the body."""
    return b"%x\r\n%b\r\n" % (len(data), data) if data else b""


def date(wall_s: float) -> bytes:
    """Format a Date header value (RFC 9110, 5.6.7)."""
    return formatdate(wall_s, usegmt=True).encode()
