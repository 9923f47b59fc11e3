"""Limit the bytes of all request bodies that one process holds.

A body stays in memory until its answer begins, for routing and failover. Its bytes count as they arrive, so
chunked bodies are treated like the others, and a stalled upload holds only what it has sent.

Each body must also leave room for several more of its size. Large bodies are therefore refused first, and
however many of them stall, smaller requests still fit.

A tenant may take most of what the others leave, but not all. So a batch leaves room for the rest of the team.
"""

from typing import Final

DEFAULT_BYTES: Final = 200 * 1024 * 1024
"""The default limit on the request bodies held in memory, in bytes.

Rewriting and encrypting a body each take a copy of it, and all of that has to fit in the chart's 1 GiB.
"""

_SPARE_BODIES: Final = 8
_MOST_SPARE_PERCENT: Final = 15
_SHARE_PERCENT: Final = 80
_SPARE_PERCENT_OF_SHARE: Final = 5
_FEW_PERCENT: Final = 1
"""The percentage of the request body memory up to which a tenant counts as a light user.

A light user's next body is exempt from the per-tenant limit. It only has to fit in the free memory, and leave
room for several more of its size, up to this same percentage.
"""


class BodyMemory:
    """Counts the bytes of request bodies that one process holds in memory, in total and by tenant.

    Attributes:
        limit: The most bytes that may be held.
        held: The bytes of all bodies that are held now.
    """

    def __init__(self) -> None:
        self.limit = DEFAULT_BYTES
        self.held = 0
        self._by_tenant: dict[str, int] = {}

    def has_room(self, size: int, counted: int, tenant: str | None) -> bool:
        """Return whether a *tenant*'s body of *size* bytes fits, with room to spare for other requests.

        *counted* is the part of it that is already in `held`.
        """
        free = self.limit - self.held + counted
        if tenant is None:
            return size + _spare(size, self.limit, _MOST_SPARE_PERCENT) <= free
        own = self._by_tenant.get(tenant, 0) - counted
        if own <= self.limit * _FEW_PERCENT // 100:
            return size + _spare(size, self.limit, _FEW_PERCENT) <= free
        share = (free + own) * _SHARE_PERCENT // 100
        return own + size + _spare(size, share, _SPARE_PERCENT_OF_SHARE) <= share

    def add(self, count: int, tenant: str | None) -> None:
        """Add *count* bytes, which may be negative, to the body memory held in total and by *tenant*."""
        self.held += count
        if tenant is not None:
            own = self._by_tenant.pop(tenant, 0) + count
            if own:
                self._by_tenant[tenant] = own


def _spare(size: int, room: int, most_percent: int) -> int:
    return min(size * _SPARE_BODIES, room * most_percent // 100)
