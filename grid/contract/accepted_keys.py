"""The file of further affinity keys that an edge accepts, which `grid-admin` writes during a rotation.

It lies beside the key in use, with `.accepted` after that file's name, so a rotation edits no configuration.
Each line is one key in Base64, because a key may be any bytes.
"""

import base64
from collections.abc import Iterable
from typing import Final

from grid.contract.text import text_of

SUFFIX: Final = ".accepted"
MIN_KEY_BYTES: Final = 16  # a shorter key could be brute-forced


def parse_accepted(content: bytes) -> tuple[bytes, ...]:
    """Parse a file of accepted affinity keys, and return them in order.

    Raises ValueError, which gives the line number but not the line.
    """
    keys = []
    for number, line in enumerate(text_of(content, "replace").splitlines(), 1):
        if not line.strip():
            continue
        problem = f"line {number} must be a key of at least {MIN_KEY_BYTES} bytes, in Base64"
        try:
            key = base64.b64decode(line.strip(), validate=True)
        except ValueError:
            raise ValueError(problem) from None
        if len(key) < MIN_KEY_BYTES:
            raise ValueError(problem)
        keys.append(key)
    return tuple(keys)


def render_accepted(keys: Iterable[bytes]) -> bytes:
    """Return the content of a file of accepted affinity keys: each key once, in Base64, on its own line."""
    return b"".join(base64.b64encode(key) + b"\n" for key in dict.fromkeys(keys))
