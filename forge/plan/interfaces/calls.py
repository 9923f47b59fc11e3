"""Interface for observing who calls whom in a lab."""

from typing import Protocol

from forge.plan.faults.calls import CallSnapshot


class CallWatch(Protocol):
    """A running observation of the TCP connections in a lab. Not thread-safe."""

    def read(self) -> CallSnapshot:
        """Look again, and return all calls since the watch began. It is cheap enough to call every second."""
        ...
