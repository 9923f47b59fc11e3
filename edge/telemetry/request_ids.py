"""Ids for requests that came without one."""

from __future__ import annotations

from typing import Final

_LOW: Final = tuple(f"{n:02x}" for n in range(256))


class Ids:
    """Ids nobody had before: the process's random *prefix*, 16 hex digits, and a count of 16 more."""

    __slots__ = ("_before", "_count", "_prefix")

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix
        self._count = 0
        self._before = f"{prefix}{0:014x}"

    def new(self) -> str:
        """The next one."""
        self._count = count = self._count + 1
        low = count & 0xFF
        if not low:
            self._before = f"{self._prefix}{count >> 8:014x}"
        return self._before + _LOW[low]
