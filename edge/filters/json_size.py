"""Measure large JSON without parsing it.

Parsing costs time and memory for each member, so a few megabytes of tiny members would stall every other
request. Counting punctuation is a hundred times faster, and long strings such as images can be skipped.
"""

from typing import Final

_MAX_MEMBERS: Final = 250_000  # of all objects together; a conversation that fills a context has far fewer
_MAX_CONTAINERS: Final = 250_000
_MAX_STRINGS: Final = 2 * _MAX_MEMBERS
_MAX_VALUES: Final = 2_000_000  # a prompt may be a list of token IDs
_LONG: Final = 1024  # bytes; longer strings are skipped, and even a fully escaped key is shorter
_PER_QUOTE: Final = 4096  # body bytes per quote; with denser quotes the parser is faster
_MAX_BACKSLASHES: Final = 64  # in a row
_BACKSLASH: Final = ord("\\")
_QUOTE: Final = ord('"')


def check_member_count(body: bytes | bytearray) -> None:
    """Raise ValueError if *body* has too many members or elements, at any depth."""
    if len(body) <= _MAX_MEMBERS or not _has_too_much_punctuation(body):
        return
    # The punctuation may be text, so count again outside the strings.
    unescaped = body.replace(b"\\\\", b"").replace(b'\\"', b"")
    has_too_many_strings = unescaped.count(b'"') > 2 * _MAX_STRINGS
    if has_too_many_strings or _has_too_much_punctuation(b"".join(bytes(unescaped).split(b'"')[::2])):
        raise ValueError("The body has too many JSON members or elements: send fewer in each request")


def _has_too_much_punctuation(text: bytes | bytearray) -> bool:
    return (
        text.count(b":") > _MAX_MEMBERS
        or text.count(b",") > _MAX_VALUES
        or text.count(b"[") + text.count(b"{") > _MAX_CONTAINERS
    )


def without_long_strings(body: bytes | bytearray) -> bytes | None:
    """Return the JSON *body* with its strings of about 1 KiB or more emptied, so that it parses quickly.

    Returns None if the body has too many quotes for that to be faster, or if the end of a string cannot be
    found. Only string boundaries are examined: quotes preceded by an even number of backslashes. The backend
    validates the contents.
    """
    kept: list[bytes | bytearray] = []
    left = len(body) // _PER_QUOTE
    taken = at = 0
    while (opening := body.find(_QUOTE, at)) >= 0:
        at = opening + 1
        while True:
            left -= 1
            closing = body.find(_QUOTE, at)
            if closing < 0 or left < 0:
                return None
            at = closing + 1
            if body[closing - 1] != _BACKSLASH:
                break
            backslashes = _backslashes(body, closing)
            if backslashes is None:
                return None
            if backslashes % 2 == 0:
                break
        if closing - opening > _LONG:
            kept.append(body[taken : opening + 1])
            taken = closing
    kept.append(body[taken:])
    return b"".join(kept)


def _backslashes(body: bytes | bytearray, end: int) -> int | None:
    """Count the backslashes just before the offset *end*; None if there are 64 or more."""
    before = body[max(0, end - _MAX_BACKSLASHES) : end]
    count = len(before) - len(before.rstrip(b"\\"))
    return None if count == _MAX_BACKSLASHES else count
