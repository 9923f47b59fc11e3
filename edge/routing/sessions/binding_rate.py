"""Limit how fast each tenant creates sticky-session bindings, with one token bucket per tenant.

Otherwise a tenant that sends a new session ID per request would fill the table of bindings. Buckets are keyed
by a hash of the tenant's name, and are evicted once they have refilled. While there is no room for another
bucket, a new tenant's requests are still routed, but get no binding.
"""

from collections import OrderedDict
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class BindingRate:
    """The limits on creating sticky-session bindings: each tenant's rate per second and burst size.

    `max_tenants` is the most tenants whose token buckets are tracked at once.
    """

    per_s: float = 50.0
    burst: int = 1_000
    max_tenants: int = 10_000


@dataclass(slots=True)
class BindingRateLimiter:
    """A token bucket for each tenant, which limits how fast it creates session bindings.

    The table has [tokens, last update time] by tenant tag, least recently used first.
    """

    _rows: OrderedDict[bytes, list[float]] = field(default_factory=OrderedDict)

    def __len__(self) -> int:
        return len(self._rows)

    def may_create(self, tag: bytes, rate: BindingRate, now: float) -> bool:
        """Return whether the tenant *tag* may create a session binding, and spend a token if so.

        The result is False if its token bucket is empty, or it has none and the table of buckets is full.
        """
        row = self._rows.get(tag)
        if row is None:
            if not self._has_room(rate, now):
                return False
            row = self._rows[tag] = [float(rate.burst), now]
        self._rows.move_to_end(tag)
        tokens = _tokens(row, rate, now)
        row[:] = [tokens - 1 if tokens >= 1 else tokens, now]
        return tokens >= 1

    def _has_room(self, rate: BindingRate, now: float) -> bool:
        """Evict the oldest token buckets that have refilled, and return whether another tenant fits."""
        while self._rows and _tokens(next(iter(self._rows.values())), rate, now) >= rate.burst:
            self._rows.popitem(last=False)
        return len(self._rows) < rate.max_tenants


def _tokens(row: list[float], rate: BindingRate, now: float) -> float:
    return min(float(rate.burst), row[0] + (now - row[1]) * rate.per_s)
