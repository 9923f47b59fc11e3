"""Find the `usage` object in JSON that is too large to keep, or that a parser rejects.

Only strings and brackets are followed, so memory is constant and nesting has no limit.
"""

import re
from typing import Final

_MAX_USAGE: Final = 64 * 1024
_KEY_BYTES: Final = 128  # a key with the whitespace around it
_STRING_TEXT: Final = rb'(?>[^"\\]++|\\.)*+'
_TO_QUOTE: Final = re.compile(_STRING_TEXT, re.DOTALL)
_TO_BRACKET: Final = re.compile(rb'(?>[^"{}\[\]]++|"%b")*+' % _STRING_TEXT, re.DOTALL)
_KEY: Final = re.compile(rb'[{,]\s*"(usage|response|message)"\s*:\s*\Z')
_QUOTE: Final = 0x22
_BRACE: Final = 0x7B
_BRACKET: Final = 0x5B


class UsageScanner:
    """Finds the usage report in a JSON body that arrives in pieces.

    Attributes:
        found: The text of `usage` at the top level, or in the top-level `response` or `message`.
    """

    def __init__(self) -> None:
        self.found = b""
        self._kept = b""
        self._at = self._depth = 0
        self._level = 1  # the depth of the object whose keys matter
        self._start = -1  # of an unfinished usage object
        self._in_string = False

    def feed(self, piece: bytes) -> None:
        data, at = self._kept + piece, self._at
        while True:
            skipped = (_TO_QUOTE if self._in_string else _TO_BRACKET).match(data, at)
            at = skipped.end() if skipped else at
            if at == len(data) or (self._in_string and data[at] != _QUOTE):  # or half an escape
                break
            if data[at] == _QUOTE:
                self._in_string = not self._in_string
            elif data[at] == _BRACE or data[at] == _BRACKET:
                self._open(data, at)
            else:
                self._close(data, at)
            at += 1
        if at - self._start > _MAX_USAGE:
            self._start = -1
        cut = max(0, at - _KEY_BYTES) if self._start < 0 else self._start
        self._kept, self._at, self._start = data[cut:], at - cut, min(self._start, 0)

    def _open(self, data: bytes, at: int) -> None:
        key = _KEY.search(data, max(0, at - _KEY_BYTES), at) if self._depth == self._level else None
        self._depth += 1
        if key is not None and key[1] == b"usage":
            self._start = at
        elif key is not None:
            self._level = 2

    def _close(self, data: bytes, at: int) -> None:
        self._depth -= 1
        if self._depth < self._level:
            self._level = 1
        elif self._depth == self._level and self._start >= 0:
            self.found, self._start = data[self._start : at + 1], -1
