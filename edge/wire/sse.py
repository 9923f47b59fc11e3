"""End a broken event stream with an error event, so that clients cannot mistake it for a complete one.

The final HTTP chunk is omitted too, for clients that only check the framing.
"""

from __future__ import annotations

from typing import Final

from edge.wire.errors import error_body

_DONE: Final = b"data: [DONE]"


def is_event_stream(content_type: bytes | None) -> bool:
    """Whether a reply with this Content-Type is a stream of server-sent events."""
    return content_type is not None and content_type.lstrip().lower().startswith(b"text/event-stream")


def asks_for_stream(body: bytes | bytearray) -> bool:
    """Search a request instead of parsing it. Inside a string the quotes would be escaped."""
    at = body.rfind(b'"stream"')
    return at >= 0 and b"true" in body[at + 8 : at + 16]


def is_between_events(tail: bytes) -> bool:
    """Whether a stream that ends with *tail* can take another event."""
    return not tail or tail.endswith((b"\n\n", b"\r\n\r\n", b"\r\r"))


def as_error_event(status: int, body: bytes) -> bytes:
    """Turn a response that came too late for its status into an event, in OpenAI's form if it has another."""
    line = b" ".join(body.splitlines()).strip()
    if status < 400 or not line.startswith(b"{") or not line.endswith(b"}") or b'"error"' not in line:
        line = error_body(502, "upstream_protocol", f"The upstream answered {status} instead of a stream.")
    return error_event(line, b"")


def has_whole_event(body: bytes) -> bool:
    """Whether *body* has the blank line that ends an event."""
    return b"\n\n" in body or b"\r\n\r\n" in body or b"\r\r" in body


def error_event(data: bytes, last_piece: bytes) -> bytes:
    """Encode an error event with the single line *data*; empty if *last_piece* contained [DONE].

    It is also empty after a partial event: terminating that would hand the client invalid JSON.
    """
    if _DONE in last_piece or not is_between_events(last_piece):
        return b""
    return b"event: error\ndata: " + data + b"\n\n"
