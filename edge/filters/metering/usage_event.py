"""Remove a stream's usage event if the gateway asked for it and the client did not."""

from typing import Any, Final

import msgspec

from edge.chain import Reply
from edge.money.tokens.token_usage import USAGE_HINT
from edge.money.tokens.usage_fields import read_event
from edge.wire.sse import is_event_stream

_TIMINGS: Final = b'"timings"'
_MAX_LINE: Final = 32 * 1024 * 1024


class UsageEventRemover:
    """A BodyRewriter that removes the usage event from a stream, buffering at most one line."""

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
            return self._without_usage(lines)
        return lines

    def _without_usage(self, lines: bytes) -> bytes:
        kept: list[bytes] = []
        for line in lines.splitlines(keepends=True):
            if self._keeps(line):
                kept.append(line)
            elif _TIMINGS in line:
                _keep_timings(line, kept)
        return b"".join(kept)

    def _keeps(self, line: bytes) -> bool:
        if self._dropped_line and line.isspace():  # the end of the dropped event
            return False
        self._dropped_line = False
        if line.startswith(b"data:") and USAGE_HINT in line:
            event = read_event(line[5:])
            self._dropped_line = event.usage is not None and not event.choices
        return not self._dropped_line


def _keep_timings(usage_line: bytes, kept: list[bytes]) -> None:
    """Add llama.cpp's `timings` from the removed usage event to the *kept* lines.

    A client that does not ask for usage gets them in the event with the finish reason. llama.cpp writes both
    events together, so that one is normally still at hand. Otherwise they go in an event without text, which
    has a choice because clients read the first choice of every event.
    """
    removed = _members(usage_line)
    if "timings" not in removed:
        return
    for at in range(len(kept) - 1, -1, -1):
        if kept[at].startswith(b"data:"):
            previous = _members(kept[at])
            if not previous:
                break
            previous["timings"] = removed["timings"]
            ending = kept[at][len(kept[at].rstrip()) :]
            kept[at] = b"data: " + msgspec.json.encode(previous) + ending
            return
    removed.pop("usage", None)
    choice: dict[str, Any] = {"index": 0, "finish_reason": None}
    if removed.get("object") == "text_completion":
        choice["text"] = ""
    else:
        choice["delta"] = {}
    removed["choices"] = [choice]
    kept.append(b"data: " + msgspec.json.encode(removed) + b"\n\n")


def _members(line: bytes) -> dict[str, Any]:
    """Return the JSON object of a `data:` line, or an empty one if the line has none."""
    try:
        value = msgspec.json.decode(line[5:])
    except ValueError, msgspec.MsgspecError, RecursionError:
        return {}
    return value if isinstance(value, dict) else {}
