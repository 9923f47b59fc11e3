"""Header name normalisation and the hop-by-hop headers."""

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
"""The hop-by-hop headers, which are never forwarded (RFC 9110, 7.6.1).

Any header that is listed in Connection is dropped too.
"""

_UNDERSCORE: Final = 0x5F


def normalise(name: bytes) -> bytes:
    """Return the lower-case name, or b"" if the header must be dropped.

    As in nginx, that is any name with `_`: CGI-like backends read X_Model as X-Model, which allows spoofing.
    """
    return b"" if _UNDERSCORE in name else name.lower()


def connection_options(connection: bytes) -> tuple[bytes, ...]:
    """Return the lower-case names listed in a Connection header."""
    return tuple(option.strip().lower() for option in connection.split(b","))
