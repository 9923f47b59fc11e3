"""Carry bytes inside a JSON document, compressed with zlib (RFC 1950) and encoded as base64."""

import base64
import zlib

MAX_UNPACKED_BYTES = 16 * 1024 * 1024


def pack(data: bytes) -> str:
    return base64.b64encode(zlib.compress(data)).decode()


def unpack(text: str) -> bytes:
    """Decode base64 text and decompress it with zlib. Raises ValueError if it is invalid or too large.

    Decompression stops at about `MAX_UNPACKED_BYTES`, so a small document cannot exhaust memory.
    """
    inflater = zlib.decompressobj()
    try:
        data = inflater.decompress(base64.b64decode(text, validate=True), MAX_UNPACKED_BYTES + 1)
    except ValueError, zlib.error:
        raise ValueError("is not zlib data in base64") from None
    if len(data) > MAX_UNPACKED_BYTES:
        raise ValueError(f"expands to more than {MAX_UNPACKED_BYTES} bytes")
    if not inflater.eof or inflater.unused_data:
        raise ValueError("is truncated or has trailing data")
    return data
