"""Cancellation and progress callbacks for long-running calls."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol


class Cancel(Protocol):
    """Set once when the run is to stop. threading.Event has this shape."""

    def is_set(self) -> bool: ...

    def wait(self, timeout: float | None = None) -> bool: ...


Progress = Callable[[str], None]
"""Takes one short line on how far a long call is (`pulling, 12 of 40 MB`)."""
