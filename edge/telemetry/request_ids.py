"""Generate request IDs."""

from typing import Final

_LOW: Final = tuple(f"{n:02x}" for n in range(256))


class RequestIdGenerator:
    """Generates unique request IDs: *prefix*, followed by a counter of 16 hex digits.

    The caller supplies 16 random hex digits as the prefix, different in each process.
    """

    __slots__ = ("_count", "_high_digits", "_prefix")

    def __init__(self, prefix: str) -> None:
        self.restart(prefix)

    def restart(self, prefix: str) -> None:
        """Restart the ID counter under a new *prefix*, so that forked workers do not repeat IDs."""
        self._prefix = prefix
        self._count = 0
        self._high_digits = f"{prefix}{0:014x}"

    def new(self) -> str:
        self._count = count = self._count + 1
        low = count & 0xFF
        if not low:
            self._high_digits = f"{self._prefix}{count >> 8:014x}"
        return self._high_digits + _LOW[low]
