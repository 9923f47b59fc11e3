"""What a server has refused since its last answer: the evidence that it may be refusing everybody.

`edge.routing.health` draws the conclusions. Times are monotonic seconds.
"""

from __future__ import annotations

from typing import Final

_REFUSALS_IN_A_ROW: Final = 3
_REFUSING_FOR_S: Final = 2.0
_REFUSALS_EXPIRE_S: Final = 300.0


class RefusalRun:
    """A count of refusals in a row. It starts again after a long pause."""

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


class BadRequests:
    """The refusals that blamed a client's request.

    Attributes:
        tenants: The first two tenants that met one, which tells whether there are several.
        include_controls: The gateway's control requests were refused in the same words.
    """

    def __init__(self) -> None:
        self.tenants: set[str | None] = set()
        self.include_controls = False
        self._since_probe = 0

    @property
    def call_for_probe(self) -> bool:
        return self._since_probe >= _REFUSALS_IN_A_ROW

    def add(self, tenant: str | None) -> None:
        self._since_probe += 1
        if len(self.tenants) < 2:
            self.tenants.add(tenant)

    def restart_count(self) -> None:
        self._since_probe = 0

    def refute(self) -> None:
        """Note that the server has answered somebody."""
        if self.tenants:
            self.tenants.clear()
        self.include_controls = False
