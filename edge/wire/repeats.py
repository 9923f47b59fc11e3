"""Recognise a message head that repeats byte for byte, except for its Content-Length.

The gateway does not use this module, because request IDs and trace headers make real heads differ. It remains
for code that imports the names of release 0.1.0.

A read matches if it starts at a message boundary and holds exactly the head and its declared body; anything
else goes to the parser. For a chunked response only the head is compared, and `edge.wire.chunks` checks the
rest.
"""

from __future__ import annotations

import re
from typing import Final

from edge.wire.chunks import LAST_CHUNK, scan_chunks

_LENGTH: Final = re.compile(rb"\r\ncontent-length: ?([0-9]{1,8})\r\n", re.IGNORECASE)
_END: Final = b"\r\n\r\n"
_MAX_DIGITS: Final = 8  # enough for any length that fits in one read

MOST_BYTES: Final = 2048
"""The size of the longest head that is cached, which bounds the memory per connection."""


class HeadPattern:
    """A pattern that matches a repeated HTTP message head, whatever its Content-Length value.

    *before* and *after* are the head's bytes on either side of the Content-Length digits. Without that
    header, *before* is the whole head. With *in_chunks*, the body is chunked, so anything may follow the
    head.
    """

    __slots__ = ("_after", "_before", "_in_chunks", "_start")

    def __init__(self, before: bytes, after: bytes, *, in_chunks: bool = False) -> None:
        self._before, self._after = before, after
        self._start = len(before)
        self._in_chunks = in_chunks

    def body_at(self, read: bytes) -> int:
        """Return the offset of the body in *read* if *read* starts with this HTTP head, and otherwise 0.

        Unless the body is chunked, *read* must also hold exactly the declared number of body bytes.
        """
        start, after, whole = self._start, self._after, len(read)
        if read[:start] != self._before:
            return 0
        if not after:
            return start if whole == start or self._in_chunks else 0
        end, length = start, 0
        last = start + _MAX_DIGITS
        while end < whole and end < last:
            digit = read[end] - 0x30
            if digit < 0 or digit > 9:
                break
            length = length * 10 + digit
            end += 1
        at = end + len(after)
        return at if end > start and at + length == whole and read[end:at] == after else 0


def fixed_length_pattern(read: bytes, body_bytes: int) -> HeadPattern | None:
    """Return a HeadPattern that matches the head of the complete, unchunked HTTP message in *read*.

    Returns None if the head is over 2 KiB, or if the body or its Content-Length disagrees with *body_bytes*,
    the size that the parser found.
    """
    head = read[: read.find(_END) + len(_END)]
    if len(head) > MOST_BYTES or len(read) - len(head) != body_bytes:
        return None
    found = _LENGTH.search(head)
    if found is None:
        return None if body_bytes else HeadPattern(head, b"")
    if int(found[1]) != body_bytes:
        return None
    return HeadPattern(head[: found.start(1)], head[found.end(1) :])


def chunked_pattern(read: bytes, data_bytes: int, *, is_whole: bool) -> HeadPattern | None:
    """Return a HeadPattern that matches the head of the chunked HTTP response that starts in *read*.

    Returns None if the head is over 2 KiB, or is not followed by only complete chunks with *data_bytes* of
    payload, the size that the parser found. *is_whole* says that *read* includes the final chunk.
    """
    body_at = read.find(_END) + len(_END)
    end, found = scan_chunks(read, body_at)
    if found != data_bytes or read[end:] != (LAST_CHUNK if is_whole else b"") or body_at > MOST_BYTES:
        return None
    return HeadPattern(read[:body_at], b"", in_chunks=True)


class RequestHeaderCache:
    """Caches the wire encoding of the first headers of a request, for reuse by the next request.

    It serves one connection. Callers compare names and values by identity, in order. `is_new` means that
    nothing is cached yet.
    """

    __slots__ = ("is_new", "names", "text", "values")

    def __init__(self) -> None:
        self.is_new = True
        self.names: list[bytes] = []
        self.values: list[bytes] = []
        self.text = b""

    def keep(self, names: list[bytes], values: list[bytes]) -> None:
        """Encode and cache these headers."""
        self.is_new = False
        self.names, self.values = names, values
        self.text = b"".join([b"%b: %b\r\n" % field for field in zip(names, values, strict=True)])


class ResponseHeaderCache:
    """Caches the wire encoding (`text`) of the first headers (`pairs`) of an upstream response.

    A caller may reuse `text` for a later response whose headers are the identical objects.
    """

    __slots__ = ("pairs", "text")

    def __init__(self, pairs: list[tuple[bytes, bytes]]) -> None:
        self.pairs = pairs
        self.text = b"".join([b"%b: %b\r\n" % pair for pair in pairs])


# Former names, kept for compatibility.
Pattern = HeadPattern
pattern_of = fixed_length_pattern
head_of = chunked_pattern
