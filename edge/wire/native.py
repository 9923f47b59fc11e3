"""The functions of the optional C extension, `_heads.c`. Each is None where it was not built.

They handle only the usual case, and return None for anything else. A parser takes data that starts at a
message boundary, and the size within which the head must end.
"""

from collections.abc import Callable
from importlib import import_module
from typing import Any, Final

type ParseRequest = Callable[[bytes, int], tuple[bytes, bytes, bytes, dict[bytes, bytes], int, int] | None]
"""The type of the C extension's request head parser.

It returns the method, target, unchecked Host, end-to-end headers, body length and body offset.
"""

type ParseResponse = Callable[
    [bytes, int], tuple[int, list[tuple[bytes, bytes]], bytes | None, int, int] | None
]
"""The type of the C extension's response head parser.

It returns the status, end-to-end headers, Content-Length as sent, body length (-1 if chunked) and body
offset.
"""

type Fields = dict[bytes, bytes] | list[tuple[bytes, bytes]]
type EncodeHead = Callable[[bytes, Fields, bytes], bytes | None]
"""The type of the C extension's HTTP head encoder.

It returns the same bytes as `encoder.join_head`, or None for unusual input, which that function must then
handle.
"""


def _load(name: str) -> Any:
    try:
        return getattr(import_module("edge.wire._heads"), name)
    except ImportError:
        return None


PARSE_REQUEST: Final[ParseRequest | None] = _load("parse_request")
PARSE_RESPONSE: Final[ParseResponse | None] = _load("parse_response")
ENCODE_HEAD: Final[EncodeHead | None] = _load("encode_head")
