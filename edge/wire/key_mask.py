"""Hide the provider's key in the errors of an upstream that echoes it.

The key is overwritten by as many asterisks, so every length and chunk size stays valid. Successful responses
are left alone, because a placeholder key such as `not-needed` may well occur in generated text.
"""

import json
import re
from typing import Final
from urllib.parse import quote

from edge.wire.messages import Reply

_SHORTEST_KEY: Final = 6  # a shorter one is no secret, and hiding it would garble ordinary words
_ERROR_MARK: Final = re.compile(rb'(?<!\\)"error"(?!\s*:\s*null)|^event: ?error|^error:', re.MULTILINE)


class KeyMask:
    """A BodyRewriter that overwrites a provider's API key with asterisks in one response.

    It also finds the key if it is JSON- or URL-escaped, or arrives in two pieces. A key shorter than six
    bytes is not masked.
    """

    def __init__(self, key: bytes) -> None:
        self._spellings: list[bytes] = []
        if len(key) >= _SHORTEST_KEY:
            in_json = json.dumps(key.decode())[1:-1].encode()
            self._spellings = [key, in_json, in_json.replace(b"/", b"\\/"), quote(key, safe="").encode()]
        self._overlap = max([len(spelling) - 1 for spelling in self._spellings], default=0)
        self._held = b""

    def hide(self, text: bytes) -> bytes:
        for spelling in self._spellings:
            text = text.replace(spelling, b"*" * len(spelling))
        return text

    def begin(self, reply: Reply) -> bool:
        reply.fields = [(name, self.hide(value)) for name, value in reply.fields]
        return True

    def rewrite(self, data: bytes, *, last: bool) -> bytes | None:
        text = self.hide(self._held + data)
        end = len(text)
        if not last:  # hold back what may be the start of the key, which has no line break
            end = max(end - self._overlap, text.rfind(b"\n") + 1)
        self._held = text[end:]
        return text[:end]


def shows_error(piece: bytes) -> bool:
    """Return whether a piece of a response body seems to report an error.

    The signs are an SSE error event, or the JSON string `"error"` unless it is a key whose value is null. An
    upstream can report an error, and echo the API key in it, under status 200.
    """
    return piece.find(b"error") >= 0 and _ERROR_MARK.search(piece) is not None
