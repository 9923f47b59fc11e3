"""Get the usage of a transcription whose client wants plain text.

OpenAI reports it only in JSON. So the gateway asks for JSON, and hands the client the text in it.
"""

from typing import Final

from edge.chain import Reply, Request
from edge.filters.multipart import find_field
from edge.money.tokens.usage_fields import INVALID, read_json

_MAX_TRANSCRIPT_BYTES: Final = 16 * 1024 * 1024


def ask_for_json(request: Request) -> bool:
    """Change a form's `response_format` from `text` to `json`, and return whether it was changed."""
    try:
        position = find_field(request.fields.get(b"content-type", b""), request.body, "response_format")
    except ValueError:
        return False
    if position is None or request.body[position] != b"text":
        return False
    body = bytearray(request.body)  # a copy, since another attempt may need the original
    body[position] = b"json"
    request.body = body
    return True


class PlainTranscript:
    """A BodyRewriter that turns a JSON transcription into its text."""

    def __init__(self) -> None:
        self._body = bytearray()

    def begin(self, reply: Reply) -> bool:
        if reply.status >= 300 or b"json" not in (reply.get(b"content-type") or b""):
            return False
        reply.set(b"content-type", b"text/plain; charset=utf-8")
        return True

    def rewrite(self, data: bytes, *, last: bool) -> bytes | None:
        self._body += data
        if not last:
            return None if len(self._body) > _MAX_TRANSCRIPT_BYTES else b""
        try:
            answer = read_json(self._body)
        except INVALID:
            answer = None
        text = answer.get("text") if isinstance(answer, dict) else None
        return f"{text}\n".encode(errors="replace") if isinstance(text, str) else bytes(self._body)
