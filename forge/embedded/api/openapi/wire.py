"""A schema-less reader for the protobuf wire format.

Varint and fixed-width values are returned as int, and length-delimited values as bytes.
"""

import struct
from collections.abc import Iterator
from typing import Final

VARINT: Final = 0
FIXED64: Final = 1
BYTES: Final = 2
FIXED32: Final = 5
MAX_VARINT_BYTES: Final = 10


class WireFormatError(ValueError):
    """Malformed protobuf data."""


def entries(message: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield each field number and value in wire order. Raises WireFormatError."""
    at = 0
    while at < len(message):
        key, at = varint(message, at)
        number, kind = key >> 3, key & 7
        if number == 0:
            raise WireFormatError("proto: illegal tag 0")
        if kind == VARINT:
            value, at = varint(message, at)
            yield number, value
        elif kind in (FIXED64, FIXED32):
            size = 8 if kind == FIXED64 else 4
            yield number, int.from_bytes(_read_bytes(message, at, size), "little")
            at += size
        elif kind == BYTES:
            size, at = varint(message, at)
            yield number, _read_bytes(message, at, size)
            at += size
        else:
            raise WireFormatError(f"proto: illegal wireType {kind}")


def varint(message: bytes, at: int) -> tuple[int, int]:
    """Read the varint at offset *at* and return it with the next offset. Raises WireFormatError."""
    value = shift = 0
    for index in range(at, min(at + MAX_VARINT_BYTES, len(message))):
        byte = message[index]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & 0xFFFF_FFFF_FFFF_FFFF, index + 1
        shift += 7
    raise WireFormatError("unexpected EOF")


def to_signed(value: int, bits: int = 64) -> int:
    """Interpret *value* as two's complement. Negative int32 values are also sent as 64 bits."""
    value &= (1 << bits) - 1
    return value - (1 << bits) if value >> (bits - 1) else value


def double(value: int) -> float:
    """Interpret a fixed64 value as a double."""
    return float(struct.unpack("<d", value.to_bytes(8, "little"))[0])


def fields(message: bytes) -> dict[int, list[int | bytes]]:
    """Group a message's values by field number. Raises WireFormatError."""
    found: dict[int, list[int | bytes]] = {}
    for number, value in entries(message):
        found.setdefault(number, []).append(value)
    return found


def _read_bytes(message: bytes, at: int, size: int) -> bytes:
    if at + size > len(message):
        raise WireFormatError("unexpected EOF")
    return message[at : at + size]
