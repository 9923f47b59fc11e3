"""End a broken event stream with an error event, so that clients cannot mistake it for a complete one.

The final HTTP chunk is omitted too, for clients that only check the framing.
"""

from __future__ import annotations

from typing import Final

_DONE: Final = b"data: [DONE]"


def is_event_stream(content_type: bytes | None) -> bool:
    """Whether a reply with this Content-Type is a stream of server-sent events."""
    return content_type is not None and content_type.lstrip().lower().startswith(b"text/event-stream")


def has_whole_event(body: bytes) -> bool:
    """Whether *body* has the blank line that ends an event."""
    return b"\n\n" in body or b"\r\n\r\n" in body or b"\r\r" in body


def error_event(data: bytes, last_piece: bytes) -> bytes:
    """Encode an error event with the single line *data*; empty if *last_piece* contained [DONE].

    It is also empty after a partial event: terminating that would hand the client invalid JSON.
    """
    if _DONE in last_piece or (last_piece and not last_piece.endswith((b"\n\n", b"\r\n\r\n", b"\r\r"))):
        return b""
    return b"event: error\ndata: " + data + b"\n\n"
