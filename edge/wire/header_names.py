"""Header name normalisation and the hop-by-hop headers.

Lower-case names are cached, up to a limit so that clients cannot grow the cache.
"""

from __future__ import annotations

from typing import Final

HOP_BY_HOP: Final = (
    b"connection",
    b"keep-alive",
    b"proxy-connection",
    b"proxy-authenticate",
    b"proxy-authorization",
    b"te",
    b"trailer",
    b"transfer-encoding",
    b"upgrade",
    b"http2-settings",
)
"""Never forwarded (RFC 9110, 7.6.1), like any header listed in Connection."""


_MAX_KNOWN: Final = 4096
_MAX_NAME_BYTES: Final = 64

_cache: dict[bytes, bytes] = {}
"""Name as sent -> lower case; b"" for a name that is dropped."""


def field_name(name: bytes) -> bytes:
    """Return the lower-case name, or b"" if the header must be dropped."""
    known = _cache.get(name)
    return _lower(name) if known is None else known


def _lower(name: bytes) -> bytes:
    """Lower-case and cache a new name.

    Names with underscores are dropped, as in nginx. CGI-like backends treat X_Model as X-Model, which would
    let a client spoof the gateway's header.
    """
    lowered = b"" if b"_" in name else name.lower()
    if len(_cache) < _MAX_KNOWN and len(name) <= _MAX_NAME_BYTES:
        _cache[name] = lowered
    return lowered


def connection_options(connection: bytes) -> tuple[bytes, ...]:
    """Return the lower-case names listed in a Connection header."""
    return tuple(option.strip().lower() for option in connection.split(b","))


for _name in (
    *("Host", "User-Agent", "Accept", "Accept-Encoding", "Authorization", "Content-Type", "Content-Length"),
    *("Connection", "Date", "Server", "Transfer-Encoding", "Cache-Control", "X-Request-Id", "Traceparent"),
):
    _lower(_name.encode())
    _lower(_name.lower().encode())
