"""Helpers for server-sent events (SSE): detect streams, find event boundaries, encode errors.

A broken stream ends with an error event, so that clients cannot mistake it for a complete one. The final HTTP
chunk is omitted too, for clients that only check the framing.
"""

import json
from typing import Final

import msgspec

from edge.wire.errors import error_body

_DONE: Final = b"data: [DONE]"
_MEMBERS: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_TRUE: Final = (b"true", b'"true"')
_SHORT_REST: Final = 1024  # bytes
_BACKSLASH: Final = ord("\\")
_STREAM_FIELD: Final = b'name="stream"\r\n\r\ntrue'


def is_event_stream(content_type: bytes | None) -> bool:
    """Whether a reply with this Content-Type is a stream of server-sent events."""
    return content_type is not None and content_type.lstrip().lower().startswith(b"text/event-stream")


def asks_for_stream(body: bytes | bytearray) -> bool:
    """Whether a JSON or multipart request body sets its top-level `stream` field to true."""
    at = body.rfind(b'"stream"')
    if at < 0:
        return False
    if body.startswith(b"--"):
        return _STREAM_FIELD in body
    # SDKs put the field after the prompt. If the rest closes one object, the prompt need not be parsed.
    if len(body) - at <= _SHORT_REST and body[at - 1] != _BACKSLASH:
        try:
            return _is_stream_true(b"{" + bytes(body[at:]))
        except ValueError, RecursionError:
            pass
    try:
        return _is_stream_true(body)
    except ValueError, RecursionError:
        return _parse_leniently(body).get("stream") in (True, "true")


def _is_stream_true(text: bytes | bytearray) -> bool:
    """Return whether `stream` is true in a JSON object. Raises ValueError or RecursionError."""
    value = _MEMBERS(text).get("stream")
    return value is not None and bytes(value) in _TRUE


def _parse_leniently(body: bytes | bytearray) -> dict[str, object]:
    """Parse a JSON object with the standard library, which unlike msgspec accepts a lone surrogate.

    Returns an empty dict if *body* is invalid, or is not an object.
    """
    try:
        found = json.loads(body, strict=False)
    except ValueError, RecursionError:
        return {}
    return found if isinstance(found, dict) else {}


def is_between_events(tail: bytes) -> bool:
    """Whether an SSE stream that ends with *tail* is at an event boundary, so another event may follow."""
    return not tail or tail.endswith((b"\n\n", b"\r\n\r\n", b"\r\r"))


def as_error_event(status: int, body: bytes) -> bytes:
    """Encode a response as an SSE error event, for a client that already got a 200 stream head.

    Unless *status* is at least 400 and *body* is a JSON error, an error in OpenAI's form replaces the body.
    """
    line = b" ".join(body.splitlines()).strip()
    if status < 400 or not line.startswith(b"{") or not line.endswith(b"}") or b'"error"' not in line:
        line = error_body(502, "upstream_protocol", f"The upstream answered {status} instead of a stream.")
    return error_event(line, b"")


def has_whole_event(body: bytes) -> bool:
    """Whether *body* has the blank line that ends an event."""
    return b"\n\n" in body or b"\r\n\r\n" in body or b"\r\r" in body


def first_event(body: bytes) -> bytes:
    """Return a stream's first event, without the comment lines before it."""
    lines: list[bytes] = []
    for line in body.splitlines():
        if lines and not line:
            break
        if line and not line.startswith(b":"):
            lines.append(line)
    return b"\n".join(lines)


def error_event(data: bytes, last_piece: bytes) -> bytes:
    """Encode an SSE error event with the single line *data*, to follow a stream ending in *last_piece*.

    The result is empty if *last_piece* contains [DONE]. It is also empty after a partial event: terminating
    that would hand the client invalid JSON.
    """
    if _DONE in last_piece or not is_between_events(last_piece):
        return b""
    return b"event: error\ndata: " + data + b"\n\n"
