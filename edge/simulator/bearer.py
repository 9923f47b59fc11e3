"""Bearer token authentication, with a fixed token or a file that may be rotated."""

import hmac
from dataclasses import dataclass
from pathlib import Path


@dataclass(slots=True)
class BearerAuth:
    """Checks a request's bearer token against `token`, or against the content of the file `path`.

    With neither, every request is allowed. If the file is deleted, its last token stays valid. An empty file
    denies everyone.
    """

    token: str | None
    path: Path | None
    _read: tuple[int, bytes] | None = None

    def allows(self, authorization: str) -> bool:
        expected = self.expected()
        if expected is None:
            return True
        scheme, _, given = authorization.partition(" ")
        presented = given.strip().encode(errors="surrogateescape")
        return scheme.lower() == "bearer" and bool(expected) and hmac.compare_digest(presented, expected)

    def expected(self) -> bytes | None:
        """Return the bearer token that clients must send, or None if authentication is off.

        A token file is read again when it changes. Raises OSError if that file has never been readable.
        """
        if self.path is None:
            return None if self.token is None else self.token.encode()
        try:
            changed = self.path.stat().st_mtime_ns
            if self._read is None or self._read[0] != changed:
                self._read = (changed, self.path.read_bytes().strip())
        except OSError:
            if self._read is None:
                raise
        return self._read[1]
