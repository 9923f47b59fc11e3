"""Find the JSON-RPC response in an MCP server's reply, which is a JSON body or an event stream."""

import json
from typing import Any, Final

MAX_BYTES: Final = 4 * 1024 * 1024

type Json = dict[str, Any]


class ResponseReader:
    """Parses an MCP reply piece by piece.

    A stream may carry notifications first, and stay open afterwards.
    """

    def __init__(self, *, is_stream: bool) -> None:
        self._is_stream = is_stream
        self._buffer = bytearray()
        self._data: list[bytes] = []
        self.size = 0

    def feed(self, piece: bytes, *, last: bool) -> Json | None:
        """Add a *piece* of the MCP reply, and return the JSON-RPC response once complete, or else None.

        Raises ValueError if the reply exceeds 4 MiB, or if the *last* piece has come without a response.
        """
        self.size += len(piece)
        if self.size > MAX_BYTES:
            raise ValueError("the response is larger than 4 MiB")
        self._buffer += piece
        found = None
        if not self._is_stream:
            found = _response(bytes(self._buffer)) if last else None
        elif last or b"\n" in piece or b"\r" in piece:
            found = self._read_events(last)
        if found is None and last:
            raise ValueError("the reply has no JSON-RPC response")
        return found

    def _read_events(self, last: bool) -> Json | None:
        lines = bytes(self._buffer).splitlines(keepends=True)
        self._buffer[:] = b"" if last or lines[-1].endswith(b"\n") else lines.pop()
        for line in [*lines, b""] if last else lines:
            if line.startswith(b"data:"):
                self._data.append(line[5:])
            elif not line.rstrip(b"\r\n"):
                found, self._data = _response(b"".join(self._data)), []
                if found is not None:
                    return found
        return None


def listed_tools(response: Json) -> list[Json] | None:
    """Return the tools in a `tools/list` response that have a name, or None if it has no such list."""
    result = response.get("result")
    tools = result.get("tools") if isinstance(result, dict) else None
    if not isinstance(tools, list):
        return None
    return [tool for tool in tools if isinstance(tool, dict) and isinstance(tool.get("name"), str)]


def _response(text: bytes) -> Json | None:
    try:
        message = json.loads(text)
    except ValueError, RecursionError:
        return None
    return message if isinstance(message, dict) and ("result" in message or "error" in message) else None
