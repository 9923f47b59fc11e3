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
_COMMON: Final = (
    *(
        b"Host",
        b"User-Agent",
        b"Accept",
        b"Accept-Encoding",
        b"Authorization",
        b"Content-Type",
        b"Content-Length",
    ),
    *(
        b"Connection",
        b"Date",
        b"Server",
        b"Transfer-Encoding",
        b"Cache-Control",
        b"X-Request-Id",
        b"Traceparent",
    ),
)


class _Name:
    """A name as sent, its normal form, and the name that followed it last time."""

    __slots__ = ("following", "normal", "sent")

    def __init__(self, sent: bytes) -> None:
        self.sent = sent
        # Dropped as in nginx: CGI-like backends read X_Model as X-Model, which would allow spoofing.
        self.normal = b"" if b"_" in sent else sent.lower()
        self.following: _Name | None = None


class HeaderNames:
    """Normalise names. Programs send theirs in a fixed order, so a comparison usually replaces the lookup."""

    __slots__ = ("_known", "_last")

    def __init__(self) -> None:
        self._known = {sent: _Name(sent) for name in _COMMON for sent in (name, name.lower())}
        self._last = self._known[b"Host"]

    def normalise(self, sent: bytes) -> bytes:
        """Return the lower-case name, or b"" if the header must be dropped."""
        name = self._last.following
        if name is None or name.sent != sent:
            name = self._known.get(sent)
            if name is None:
                name = _Name(sent)
                if len(self._known) >= _MAX_KNOWN or len(sent) > _MAX_NAME_BYTES:
                    return name.normal
                self._known[sent] = name
            self._last.following = name
        self._last = name
        return name.normal


def connection_options(connection: bytes) -> tuple[bytes, ...]:
    """Return the lower-case names listed in a Connection header."""
    return tuple(option.strip().lower() for option in connection.split(b","))
