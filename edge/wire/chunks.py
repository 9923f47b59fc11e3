"""Fast path for reads that contain only complete HTTP chunks, as most event stream reads do.

Such a read would leave the parser between two chunks, where it already is, so it can be forwarded unparsed.
Only a strict subset of RFC 9112, 7.1 qualifies: a size without leading zeros or extensions, data and CRLF.
Everything else goes to the parser.
"""

from typing import Final

LAST_CHUNK: Final = b"0\r\n\r\n"

_MAX_DIGITS: Final = 5  # enough for any length that fits in one read
_CR: Final = 0x0D
_LF: Final = 0x0A


def scan_chunks(read: bytes, at: int) -> tuple[int, int]:
    """Scan the complete HTTP chunks in *read* from offset *at*; return their end offset and payload bytes.

    The scan stops at the final chunk, an incomplete chunk, or one with extensions or leading zeros.
    """
    end, data_bytes = len(read), 0
    while at < end:
        begin, size = _parse_size_line(read, at)
        after = begin + size
        if size == 0 or after + 2 > end or read[after] != _CR or read[after + 1] != _LF:
            break
        data_bytes += size
        at = after + 2
    return at, data_bytes


def chunk_payloads(chunks: bytes) -> list[bytes]:
    """Return the payloads of chunks that `scan_chunks` accepted, ignoring a final empty chunk."""
    found: list[bytes] = []
    begin, size = _parse_size_line(chunks, 0)
    while size:
        after = begin + size
        found.append(chunks[begin:after])
        begin, size = _parse_size_line(chunks, after + 2)
    return found


def _parse_size_line(read: bytes, at: int) -> tuple[int, int]:
    """Return (payload start, size) of the chunk at *at*. The size is 0 for a final or unusual chunk."""
    digits, size, end = at, 0, len(read)
    last = min(at + _MAX_DIGITS, end)
    while digits < last:
        byte = read[digits]
        if 0x30 <= byte <= 0x39:
            size = size * 16 + byte - 0x30
        elif 0x61 <= byte <= 0x66:
            size = size * 16 + byte - 0x57
        elif 0x41 <= byte <= 0x46:
            size = size * 16 + byte - 0x37
        else:
            break
        if size == 0:
            return at, 0
        digits += 1
    begin = digits + 2
    is_plain = begin <= end and read[digits] == _CR and read[digits + 1] == _LF
    return (begin, size) if is_plain else (at, 0)
