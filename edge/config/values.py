"""Names, durations and addresses, as listeners, clusters and filters write them."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

Name = Annotated[str, Field(min_length=1, max_length=256, pattern=r"^[A-Za-z0-9._-]+$")]
Millis = Annotated[int, Field(ge=1, le=3_600_000)]


def split_address(address: str) -> tuple[str, int]:
    """Split `host:port` or `[v6]:port`. Raises ValueError."""
    if "://" in address:
        raise ValueError(f"{address!r} is a URL; use host:port")
    host, colon, port = address.rpartition(":")
    if colon and not host:
        raise ValueError(f"{address!r} has no host: use 127.0.0.1 for loopback or 0.0.0.0 for all")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ValueError(f"{address!r}: an IPv6 address needs brackets, as in [::1]:8080")
    if not colon or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise ValueError(f"{address!r} is not host:port")
    return host, int(port)
