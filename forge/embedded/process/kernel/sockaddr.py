"""Convert the kernel's socket addresses. An IPv4-mapped address is written as plain IPv4."""

import os
import socket
import struct

type Address = tuple[str, int]

MAX_SIZE = 128
_MAPPED = bytes(10) + b"\xff\xff"


def parse(raw: bytes) -> Address | None:
    """Parse a sockaddr_in or sockaddr_in6, or return None for anything else.

    A link-local address keeps its scope, as in `fe80::1%2`.
    """
    port = int.from_bytes(raw[2:4], "big")
    if _has_family(raw, socket.AF_INET) and len(raw) >= 8:
        return socket.inet_ntoa(raw[4:8]), port
    if not _has_family(raw, socket.AF_INET6) or len(raw) < 24:
        return None
    if raw[8:20] == _MAPPED:
        return socket.inet_ntoa(raw[20:24]), port
    host = socket.inet_ntop(socket.AF_INET6, raw[8:24])
    if host.startswith("fe80:") and len(raw) >= 28:
        host += f"%{struct.unpack_from('I', raw, 24)[0]}"
    return host, port


def parse_path(raw: bytes) -> str | None:
    """Return the path in a sockaddr_un, or None for another address family."""
    return os.fsdecode(raw[2:].partition(b"\0")[0]) if _has_family(raw, socket.AF_UNIX) else None


def pack(family: int, address: Address) -> bytes:
    """Encode an address as the raw sockaddr that a socket of this family would report."""
    host, _, scope = address[0].partition("%")
    head = struct.pack("H", family) + address[1].to_bytes(2, "big")
    if family == socket.AF_INET:
        return head + socket.inet_aton(host) + bytes(8)
    packed = socket.inet_pton(family, host) if ":" in host else _MAPPED + socket.inet_aton(host)
    return head + bytes(4) + packed + struct.pack("I", int(scope or 0))


def plain(address: tuple[str, int] | tuple[str, int, int, int]) -> Address:
    """Reduce a Python socket address to (host, port), writing an IPv4-mapped host as plain IPv4."""
    return address[0].removeprefix("::ffff:"), address[1]


def _has_family(raw: bytes, family: int) -> bool:
    return raw[:2] == struct.pack("H", family)
