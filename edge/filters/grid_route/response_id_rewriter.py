"""Replace a provider's response IDs in a JSON body or an event stream.

Only the API's own ID fields change. Metadata and output come from the client, which must not be able to have
an arbitrary ID issued to it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from edge.filters.json_object import encoded, read_members
from edge.routing.response_ids import is_path_safe
from edge.wire.messages import Reply
from edge.wire.sse import is_event_stream

MAX_BUFFERED_BYTES: Final = 32 * 1024 * 1024
_DATA: Final = b"data:"


class ResponseIdRewriter:
    """A BodyRewriter that buffers one line of a stream, or a whole JSON body."""

    def __init__(self, public_id: Callable[[str], str]) -> None:
        self._public_id = public_id
        self._is_stream = False
        self._buffer = bytearray()

    def begin(self, reply: Reply) -> bool:
        self._is_stream = is_event_stream(reply.get(b"content-type"))
        return reply.status < 300 and reply.get(b"content-encoding") in (None, b"identity")

    def rewrite(self, data: bytes, *, last: bool) -> bytes | None:
        self._buffer += data
        if len(self._buffer) > MAX_BUFFERED_BYTES:
            return None
        if not self._is_stream:
            return self._response(bytes(self._buffer)) if last else b""
        if not last and b"\n" not in data and b"\r" not in data:
            return b""
        lines = bytes(self._buffer).splitlines(keepends=True)
        self._buffer[:] = b"" if last or data.endswith((b"\n", b"\r")) else lines.pop()
        return b"".join(map(self._line, lines))

    def _line(self, line: bytes) -> bytes:
        if not line.startswith(_DATA) or not (b'"response"' in line or b'"response_id"' in line):
            return line
        end = len(line.rstrip(b"\r\n"))
        event = self._replace(line[len(_DATA) : end], "response_id", nested="response")
        return b"data: " + event.removeprefix(b" ") + line[end:]

    def _response(self, text: bytes) -> bytes:
        return self._replace(text, "id", "previous_response_id")

    def _replace(self, text: bytes, *names: str, nested: str | None = None) -> bytes:
        """Rewrite the ID fields *names* and the response object *nested*. Invalid JSON passes unchanged."""
        try:
            members = read_members(text)
            for name in names:
                value = msgspec.json.decode(members[name]) if name in members else None
                if isinstance(value, str) and is_path_safe(value):
                    members[name] = encoded(self._public_id(value))
            if nested is not None and nested in members:
                members[nested] = msgspec.Raw(self._response(bytes(members[nested])))
            return msgspec.json.encode(members)
        except (ValueError, msgspec.DecodeError, RecursionError):
            return text
