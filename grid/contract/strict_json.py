"""Decode untrusted JSON, rejecting excess size or nesting, duplicate keys and non-finite numbers.

Limits are checked on the raw bytes, so 2 MiB of `[[[[…` is rejected before any list is allocated.
"""

import json
import math
import re

from grid.contract.reasons import OverlayRejected, RejectReason

# 1,024 candidates with long names need about 1.2 MiB; a ConfigMap is limited to 1 MiB.
MAX_BYTES = 2 * 1024 * 1024
# A valid overlay nests 5 levels; the rest is headroom for future fields.
MAX_DEPTH = 16
# Total objects and arrays. A valid overlay has about 3 per candidate.
MAX_CONTAINERS = 16_384

_NOT_BRACKETS = bytes(set(range(256)) - set(b"[]{}"))
# Lone surrogates can only come from escapes, because the UTF-8 decoder rejects encoded ones.
_SURROGATE_ESCAPE = re.compile(rb"\\u[dD][89a-fA-F]")


def decode(data: bytes) -> object:
    """Decode JSON within the limits. Raises only OverlayRejected."""
    _check_size(data)
    _check_brackets(data)
    try:
        value: object = json.loads(
            data.decode(),
            object_pairs_hook=_reject_duplicate_keys,
            parse_int=_parse_int,
            parse_float=_parse_float,
            parse_constant=_reject_constant,
        )
        if _SURROGATE_ESCAPE.search(data):
            # Python's parser accepts an escaped lone surrogate, which would fail later, wherever the string
            # is encoded as UTF-8. Encoding the document here raises that error early.
            json.dumps(value, ensure_ascii=False).encode()
    except ValueError as error:
        # Covers JSONDecodeError, UnicodeError and Python's limit on integer digits.
        raise OverlayRejected(RejectReason.MALFORMED_JSON, type(error).__name__) from None
    return value


def _check_size(data: bytes) -> None:
    if len(data) > MAX_BYTES:
        raise OverlayRejected(RejectReason.OVERSIZED, f"{len(data)} bytes exceed the limit of {MAX_BYTES}")
    if not data.strip():
        raise OverlayRejected(RejectReason.EMPTY)


def _check_brackets(data: bytes) -> None:
    """Enforce the depth and container limits by counting brackets outside strings."""
    if data.count(b"{") + data.count(b"[") <= MAX_DEPTH:
        return
    depth = opened = 0
    for bracket in _outside_strings(data).translate(None, _NOT_BRACKETS):
        if bracket in b"[{":
            opened += 1
            depth += 1
            if depth > MAX_DEPTH or opened > MAX_CONTAINERS:
                raise OverlayRejected(
                    RejectReason.TOO_COMPLEX,
                    f"more than {MAX_DEPTH} levels or {MAX_CONTAINERS} objects and arrays",
                )
        else:
            depth -= 1


def _outside_strings(data: bytes) -> bytes:
    """Return the JSON text *data* with all of its string literals removed.

    The result is accurate up to the first syntax error. It is built in steps of under a millisecond each. One
    regular expression would hold the GIL, and stall a gateway's requests, for 4 ms on a large document.
    """
    unescaped = data.replace(b"\\\\", b"").replace(b'\\"', b"") if b"\\" in data else data
    return b"".join(unescaped.split(b'"')[::2])


def _reject_duplicate_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    found = dict(pairs)
    if len(found) != len(pairs):
        raise OverlayRejected(RejectReason.DUPLICATE_KEY)
    return found


def _parse_int(text: str) -> int:
    _parse_float(text)
    return int(text)


def _parse_float(text: str) -> float:
    value = float(text)
    if not math.isfinite(value):
        raise ValueError("number is out of range for a double")
    return value


def _reject_constant(text: str) -> float:
    raise ValueError(f"{text} is not JSON")
