"""The request and response types that filters read and modify.

Header names are lower-case bytes. The engine removes Host, framing and hop-by-hop headers before filters run
and writes its own afterwards, so a filter cannot break framing.
"""

import re
from dataclasses import dataclass, field
from typing import Final

_UNSAFE_VALUE: Final = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]")
_TOKEN: Final = re.compile(rb"[a-z0-9!#$%&'*+.^_`|~-]+")

FRAMING_FIELDS: Final = frozenset(
    (b"content-length", b"transfer-encoding", b"connection", b"host", b"trailer", b"te")
)
"""The framing and connection headers, which only the HTTP engine may write, and filters may not."""


_MAX_SETS: Final = 256  # distinct sets of header names; real upstreams have a handful

NOTHING: frozenset[bytes] = frozenset()


class UnsafeField(ValueError):
    """A header name or value would corrupt the message. Nothing was changed."""


def check_field(name: bytes, value: bytes) -> None:
    """Raise UnsafeField if a header must not be set, to guard against header injection.

    That is a framing header, a name that is not a lower-case token, or a value with a control character (RFC
    9110, 5.5).
    """
    if name in FRAMING_FIELDS or not _TOKEN.fullmatch(name):
        raise UnsafeField(f"{name!r} may not be set")
    if _UNSAFE_VALUE.search(value):
        raise UnsafeField(f"the value of {name!r} contains a control character")


class Request:
    """A client request without its hop-by-hop headers.

    target: the raw path and query, never decoded.
    minor: the x of HTTP/1.x.
    host: the Host header; empty only for HTTP/1.0 without one.
    fields: headers by name. Repeated ones are joined by ", " and listed in `repeated`.
    declared_length: Content-Length; 0 without a body; -1 while a chunked body is incomplete.
    body: complete when the body filters run, and cleared once the response starts.
    """

    __slots__ = (
        "_path",
        "body",
        "declared_length",
        "fields",
        "host",
        "method",
        "minor",
        "repeated",
        "target",
    )

    def __init__(self, target: bytes = b"") -> None:
        self.method = b""
        self.target = target
        self.fields: dict[bytes, bytes] = {}
        self.minor = 1
        self.host = b""
        self.repeated: frozenset[bytes] = NOTHING
        self.declared_length = 0
        self.body: bytes | bytearray = b""
        self._path: bytes | None = None

    @property
    def path(self) -> bytes:
        """The raw target without its query. Cached, so read it only once the target is complete."""
        path = self._path
        if path is None:
            path = self._path = self.target.partition(b"?")[0]
        return path

    def set_target(self, target: bytes) -> None:
        """Replace the target, and with it `path`."""
        self.target, self._path = target, None

    def set(self, name: bytes, value: bytes) -> None:
        """Set a header by lower-case name, or raise UnsafeField and change nothing."""
        check_field(name, value)
        self.fields[name] = value

    def remove(self, name: bytes) -> None:
        """Remove a header if present."""
        self.fields.pop(name, None)


class Reply:
    """A response head that filters may modify before it is written.

    fields: ordered headers with lower-case names; repeated ones such as Set-Cookie stay separate.
    local: true if the gateway generated the response, and false if an upstream did.
    received: the header names that the upstream sent; shared between responses, so usable as a cache key.
    """

    __slots__ = ("fields", "local", "received", "status")

    def __init__(
        self,
        status: int,
        fields: list[tuple[bytes, bytes]],
        local: bool = False,
        received: frozenset[bytes] | None = None,
    ) -> None:
        self.status = status
        self.fields = fields
        self.local = local
        if received is None:
            received = NOTHING if local else frozenset([name for name, _ in fields])
        self.received = received

    def get(self, name: bytes) -> bytes | None:
        """Return the first value of a header by lower-case name, or None."""
        for key, value in self.fields:
            if key == name:
                return value
        return None

    def add(self, name: bytes, value: bytes) -> None:
        """Append a header, or raise UnsafeField and change nothing."""
        check_field(name, value)
        self.fields.append((name, value))

    def set(self, name: bytes, value: bytes) -> None:
        """Replace all values of a header, or raise UnsafeField and change nothing."""
        check_field(name, value)
        self.remove(name)
        self.fields.append((name, value))

    def remove(self, name: bytes) -> None:
        """Remove all values of a header."""
        self.fields = [pair for pair in self.fields if pair[0] != name]


class HeaderPrefixCache(dict[frozenset[bytes], frozenset[bytes]]):
    """Map a set of received header names to those that start with one of *prefixes*, with caching."""

    __slots__ = ("_prefixes",)

    def __init__(self, *prefixes: bytes) -> None:
        super().__init__()
        self._prefixes = prefixes

    def __missing__(self, received: frozenset[bytes]) -> frozenset[bytes]:
        found = frozenset(name for name in received if name.startswith(self._prefixes))
        if len(self) < _MAX_SETS:
            self[received] = found
        return found


@dataclass(frozen=True, slots=True)
class Response:
    """A locally generated response. The engine adds Date, Content-Length and Connection.

    fields: headers with lower-case names.
    close: close the connection afterwards.
    """

    status: int
    body: bytes = b""
    fields: tuple[tuple[bytes, bytes], ...] = field(default=())
    close: bool = False
