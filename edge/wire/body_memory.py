"""Limit the bytes of all request bodies that one process holds.

A body stays in memory until its answer begins, for routing and failover. Its bytes count as they arrive, so
chunked bodies are treated like the others, and a stalled upload holds only what it has sent.

Each body must also leave room for several more of its size. Large bodies are therefore refused first, and
however many of them stall, smaller requests still fit.
"""

from __future__ import annotations

from typing import Final

DEFAULT_BYTES: Final = 200 * 1024 * 1024
"""Rewriting and encrypting a body each take a copy of it, and all of that has to fit in the chart's 1 GiB."""

_SPARE_BODIES: Final = 8
_MOST_SPARE_PERCENT: Final = 15


class BodyMemory:
    """The count of body bytes in one process.

    Attributes:
        limit: The most bytes that may be held.
        held: The bytes of all bodies that are held now.
    """

    def __init__(self) -> None:
        self.limit = DEFAULT_BYTES
        self.held = 0

    def has_room(self, size: int, counted: int) -> bool:
        """Return whether a body of *size* bytes fits, of which *counted* are part of `held` already."""
        spare = min(size * _SPARE_BODIES, self.limit * _MOST_SPARE_PERCENT // 100)
        return self.held - counted + size + spare <= self.limit
