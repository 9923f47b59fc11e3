"""Bounded token bucket tables, shared by the filters that limit rates."""

import math
from dataclasses import dataclass, field
from typing import Final

from edge.config.networks import parse
from edge.filters.context import FilterContext
from edge.shared_memory import SharedTable

_SWEEP_S: Final = 1.0
_ROUNDING: Final = 0.01  # tokens; a clock reading times a rate keeps few decimal places


@dataclass(slots=True)
class TokenBuckets:
    """The token buckets of a rate limit, by key. Each row is [tokens left, time of the last update]."""

    rows: dict[str, list[float]] = field(default_factory=dict)
    swept_at: float = 0.0

    def take(self, key: str, rate: float, burst: float, max_entries: int, now: float) -> float:
        """Take a token from the bucket of *key*, and return the number of tokens left.

        The result is negative if the bucket had no token, and -inf if the table has no room for a new bucket.
        """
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

    def level(self, key: str, rate: float, burst: float, now: float) -> float | None:  # noqa: ARG002
        """Return the tokens that *key* had after its last request, or None if it has no bucket."""
        row = self.rows.get(key)
        return None if row is None else row[0]

    def _make_room(self, rate: float, burst: float, max_entries: int, now: float) -> bool:
        """Evict the buckets that have refilled completely, and return whether a new bucket fits.

        The table is searched at most once a second.
        """
        if now - self.swept_at >= _SWEEP_S:
            self.swept_at = now
            full = [key for key, row in self.rows.items() if row[0] + (now - row[1]) * rate >= burst]
            for key in full:
                del self.rows[key]
        return len(self.rows) < max_entries


class SharedTokenBuckets(TokenBuckets):
    """Rate limit token buckets in shared memory, so that a limit holds across all worker processes.

    A bucket is one number, the time at which it is full again (GCRA), multiplied by the rate. Each worker
    stores the value after its own last request, and the highest value applies.
    """

    def __init__(self, table: SharedTable, burst: float) -> None:
        super().__init__({}, 0.0)
        self._table = table
        self._burst = burst

    def take(self, key: str, rate: float, burst: float, max_entries: int, now: float) -> float:  # noqa: ARG002
        table, clock = self._table, now * rate
        row = table.row(key, clock)
        if row < 0:
            return -math.inf
        full_at = table.highest(row)
        full_at = (full_at if full_at > clock else clock) + 1  # noqa: FURB136 - max() costs three times as much
        left = burst - (full_at - clock)
        if left < -_ROUNDING:
            return left
        table.set(row, full_at)
        return left if left > 0 else 0.0

    def is_empty(self, key: str, rate: float, now: float) -> bool:
        level = self.level(key, rate, self._burst, now)
        return level is not None and level < 1

    def level(self, key: str, rate: float, burst: float, now: float) -> float | None:
        """Return the tokens that *key* has at *now*, or None if it has no bucket."""
        row = self._table.find(key)
        if row < 0:
            return None
        used = self._table.highest(row) - now * rate
        return burst - used + _ROUNDING if used > 0 else burst


def token_buckets(context: FilterContext, name: str, rate: float, burst: float, keys: int) -> TokenBuckets:
    """Return the table of token buckets called *name*, which survives configuration reloads.

    With several worker processes, the table is in shared memory, and a change of *rate* starts a new one.
    """
    shared = context.state.shared
    if shared is None:
        return context.state.get_or_create(name, TokenBuckets, TokenBuckets)
    return SharedTokenBuckets(shared.table(f"{name}/{rate}", keys), burst)


def address_key(text: str, bits: int) -> str:
    """Return the rate limit key for a client address.

    That is an IPv4 address itself, or an IPv6 address without its last *bits*. Invalid IPv6 addresses share
    one key.
    """
    if ":" not in text:
        return text
    address = parse(text)
    if address is None or address.version == 4:
        return str(address or "")
    return f"{int(address) >> bits:x}"
