"""Keep the usage event that the gateway asked for from a client that did not ask for it."""

from __future__ import annotations

from typing import Final

from edge.chain import Reply
from edge.money.token_usage import USAGE_HINT
from edge.money.usage_fields import read_event
from edge.wire.sse import is_event_stream

_MAX_LINE: Final = 32 * 1024 * 1024


class UsageEventRemover:
    """A BodyRewriter that buffers one line of an event stream."""

    def __init__(self) -> None:
        self._dropped_line = False
        self._partial: list[bytes] = []
        self._partial_bytes = 0

    def begin(self, reply: Reply) -> bool:
        return reply.status < 300 and is_event_stream(reply.get(b"content-type"))

    def rewrite(self, data: bytes, *, last: bool) -> bytes | None:
        if data.endswith(b"\n") and not (self._partial or self._dropped_line or USAGE_HINT in data):
            return data
        end = len(data) if last else max(data.rfind(b"\n"), data.rfind(b"\r")) + 1
        lines = b""
        if end or last:
            lines = b"".join([*self._partial, data[:end]]) if self._partial else data[:end]
            self._partial.clear()
            self._partial_bytes = 0
        if end < len(data):
            self._partial.append(data[end:])
            self._partial_bytes += len(data) - end
        if self._partial_bytes > _MAX_LINE:
            return None
        if self._dropped_line or USAGE_HINT in lines:
            return b"".join([line for line in lines.splitlines(keepends=True) if self._keeps(line)])
        return lines

    def _keeps(self, line: bytes) -> bool:
        if self._dropped_line and line.isspace():  # the end of the dropped event
            return False
        self._dropped_line = False
        if line.startswith(b"data:") and USAGE_HINT in line:
            event = read_event(line[5:])
            self._dropped_line = event.usage is not None and not event.choices
        return not self._dropped_line
