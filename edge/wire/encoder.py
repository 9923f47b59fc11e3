"""Encode HTTP/1.1 heads and chunks."""

from __future__ import annotations

from email.utils import formatdate
from http import HTTPStatus
from typing import Any, Final

from edge.wire.messages import Reply, Request, RequestHeaderCache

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
    sent = request.sent
    if sent is None:
        lines += [b"%b: %b\r\n" % field for field in request.fields.items()]
    else:
        _add_fields(lines, request.fields, sent)
    body = request.body
    if not body and request.method in _BODILESS:
        lines.append(_CRLF)
    else:
        lines.append(b"content-length: %d\r\n\r\n" % len(body))
    return lines


def _add_fields(lines: list[bytes], fields: dict[bytes, bytes], sent: RequestHeaderCache) -> None:
    """Append the headers, reusing the cached encoding of those that are unchanged."""
    if sent.is_new:
        sent.keep(list(fields), list(fields.values()))
        lines.append(sent.text)
        return
    names, values, same = sent.names, sent.values, 0
    count, place = len(names), len(lines)
    lines.append(b"")
    for name, value in fields.items():
        if same < count:
            if name is names[same] and value is values[same]:
                same += 1
                continue
            count = same
        lines.append(b"%b: %b\r\n" % (name, value))
    if same < len(names):
        sent.keep(names[:same], values[:same])
    lines[place] = sent.text


def reply_head(reply: Reply, framing: bytes) -> list[bytes]:
    """Encode a response head as pieces. *framing* holds the complete length and Connection lines."""
    fields, passed = reply.fields, reply.passed
    lines = [STATUS_LINES[reply.status]]
    at = 0
    if passed is not None and _starts_with(fields, passed.pairs):
        lines.append(passed.text)
        at = len(passed.pairs)
    for name, value in fields[at:]:
        lines.append(b"%b: %b\r\n" % (name, value))
    if not reply.local:
        lines.append(b"via: 1.1 praxis\r\n")
    lines.append(framing)
    lines.append(_CRLF)
    return lines


def _starts_with(fields: list[Any], pairs: list[Any]) -> bool:
    """Compare a prefix by identity. The items are Any because mypyc would copy typed tuples."""
    at, count = 0, len(pairs)
    if len(fields) < count:
        return False
    while at < count:
        if fields[at] is not pairs[at]:
            return False
        at += 1
    return True


def chunk(data: bytes) -> bytes:
    """Encode one chunk. Empty data gives no bytes, since an empty chunk would end the body."""
    return b"%x\r\n%b\r\n" % (len(data), data) if data else b""


def date(wall_s: float) -> bytes:
    """Format a Date header value (RFC 9110, 5.6.7)."""
    return formatdate(wall_s, usegmt=True).encode()
