"""Count a server's refusals since its last answer, as evidence that it may be refusing every request.

`edge.routing.health.server_health` draws the conclusions. Times are monotonic seconds.
"""

import math
import re
from typing import Final

_REFUSALS_IN_A_ROW: Final = 3
_REFUSING_FOR_S: Final = 2.0
_REFUSALS_EXPIRE_S: Final = 300.0
_WORD: Final = re.compile(rb"[A-Za-z0-9_-]+|[\x80-\xff]+")
_DIGIT: Final = re.compile(rb"[0-9]")
_COMPARED_BYTES: Final = 512


class RefusalRun:
    """Counts the requests that a server has refused in a row. The count restarts after a long pause."""

    def __init__(self) -> None:
        self._count = 0
        self._first_at = 0.0
        self._last_at = 0.0

    def add(self, now: float) -> None:
        if self._count == 0 or now - self._last_at > _REFUSALS_EXPIRE_S:
            self._count = 0
            self._first_at = now
        self._count += 1
        self._last_at = now

    def reset(self) -> None:
        self._count = 0

    def is_long(self, now: float) -> bool:
        return self._count >= _REFUSALS_IN_A_ROW and now - self._first_at >= _REFUSING_FOR_S


def wording(status: int, text: bytes) -> bytes:
    """Reduce an error response to its status and words, so that two refusals can be compared.

    Words with digits, such as IDs and times, are dropped. Of a 404 only the status is kept, because its text
    may quote the request's path.
    """
    words = [] if status == 404 else _WORD.findall(text[:_COMPARED_BYTES])
    return b" ".join([b"%d" % status, *[word for word in words if not _DIGIT.search(word)]])


class RouteRecord:
    """The errors and refusals at one route of a server, since its last answer there.

    Attributes:
        errors: The number of server errors, such as a 500.
        refusals: The number of refusals that blamed the request, such as a 400, since the last probe.
        wording: The normalized text of the last such refusal.
        tenants: The tenants that got the errors, or the refusals with that text.
        probe_refused_at: When the server last rejected a health probe at this route as a bad request.
    """

    def __init__(self) -> None:
        self.errors = 0
        self.refusals = 0
        self.wording = b""
        self.tenants: set[str | None] = set()
        self.probe_refused_at = -math.inf

    def add_witness(self, tenant: str | None, words: bytes) -> None:
        if words != self.wording:
            self.wording = words
            self.tenants.clear()
        self.tenants.add(tenant)
