"""Decide whether a program without a probe has stayed up. One that is still loading also looks ready."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass

MIN_UPTIME_S = 4.0
"""Enough for an interpreter to import an application, and for a kubelet to report its exit."""

WAITING = f"it has no probe, so it must stay up for {MIN_UPTIME_S:g} s"


@dataclass(slots=True)
class Uptime:
    _run: Hashable = None
    _since: float = 0.0

    def has_stayed_up(self, run: Hashable, now: float) -> bool:
        """Take a sample. *run* differs after each restart, and is None while the program is down."""
        if run != self._run:
            self._run = run
            self._since = now
        return run is not None and now - self._since >= MIN_UPTIME_S
