"""Cancellation and progress callbacks for long-running calls."""

from collections.abc import Callable
from typing import Protocol


class Cancel(Protocol):
    """A cancellation signal, compatible with threading.Event."""

    def is_set(self) -> bool: ...

    def wait(self, timeout: float | None = None) -> bool: ...


type Progress = Callable[[str], None]
"""Receives a short progress message, such as `pulling, 12 of 40 MB`."""
