"""Bounded token bucket tables, shared by the filters that limit rates."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final

from edge.config.networks import parse

_SWEEP_S: Final = 1.0


@dataclass(slots=True)
class TokenBuckets:
    """A table of [tokens, last update time] by key."""

    rows: dict[str, list[float]] = field(default_factory=dict)
    swept_at: float = 0.0

    def take(self, key: str, rate: float, burst: float, max_entries: int, now: float) -> float:
        """Take a token and return the number left: negative if there was none, -inf if the table is full."""
        row = self.rows.get(key)
        if row is None:
            if len(self.rows) >= max_entries and not self._make_room(rate, burst, max_entries, now):
                return -math.inf
            row = self.rows[key] = [burst, now]
        left = row[0] + (now - row[1]) * rate
        if left > burst:  # noqa: PLR1730 - min() costs three times as much
            left = burst
        row[1] = now
        if left < 1:
            row[0] = left
            return left - 1
        row[0] = left - 1
        return row[0]

    def is_empty(self, key: str, rate: float, now: float) -> bool:
        """Return whether *key* has used up its tokens, without taking one."""
        row = self.rows.get(key)
        return row is not None and row[0] + (now - row[1]) * rate < 1

    def _make_room(self, rate: float, burst: float, max_entries: int, now: float) -> bool:
        """Evict full buckets, at most once a second, and return whether there is room."""
        if now - self.swept_at >= _SWEEP_S:
            self.swept_at = now
            full = [key for key, row in self.rows.items() if row[0] + (now - row[1]) * rate >= burst]
            for key in full:
                del self.rows[key]
        return len(self.rows) < max_entries


def address_key(text: str, bits: int) -> str:
    """Return an IPv4 address, or an IPv6 prefix without its last *bits*. Invalid addresses share a key."""
    if ":" not in text:
        return text
    address = parse(text)
    if address is None or address.version == 4:
        return str(address or "")
    return f"{int(address) >> bits:x}"
