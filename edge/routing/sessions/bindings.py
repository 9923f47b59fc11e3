"""The table that binds each client session to the candidate that serves it (sticky sessions).

It is keyed by affinity key, and never stores a tenant or session ID. Unlike hashing alone, a binding keeps a
session on a candidate that admits only existing work, and keeps it there when a better candidate recovers.
Bindings are bounded by an idle TTL, a table size and a per-tenant creation rate. Over a limit, the session is
routed by hash without a binding. Live bindings are never evicted, or one tenant could break another's
sessions.

The table survives reloads, so limits are passed with each call. Times are monotonic seconds.
"""

from collections import OrderedDict
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from edge.routing.sessions.binding_rate import BindingRate, BindingRateLimiter


class BindingOutcome(StrEnum):
    """What happened to a request's sticky-session binding, as a metric label.

    With FULL or LIMITED, the request is still routed, but no binding is created.
    """

    NO_SESSION = "no_session"
    CREATED = "created"
    REUSED = "reused"
    REBOUND = "rebound"
    FULL = "table_full"
    LIMITED = "rate_limited"


_REUSED: Final = BindingOutcome.REUSED
NEVER_SHARED: Final = -1e18


@dataclass(frozen=True, slots=True)
class BindingLimits:
    """Idle TTL, table size (about 300 bytes per entry) and per-tenant creation rate of bindings."""

    ttl_s: float = 3_600.0
    max_entries: int = 20_000
    rate: BindingRate = field(default_factory=BindingRate)


@dataclass(slots=True)
class Binding:
    """The link from one session, identified by its affinity key, to the candidate that serves it.

    `used_at` is when a request last used it, and `shared_at` when it was last shared with other edges.
    """

    key: bytes
    stable_id: str
    used_at: float
    shared_at: float = NEVER_SHARED


@dataclass(slots=True)
class SessionBindings:
    """The table of which candidate serves each session, ordered with the least recently used first."""

    _rows: OrderedDict[bytes, Binding] = field(default_factory=OrderedDict)
    _rate_limiter: BindingRateLimiter = field(default_factory=BindingRateLimiter)

    def __len__(self) -> int:
        """Count the bindings, including expired ones that are not yet swept."""
        return len(self._rows)

    def find(self, key: bytes, limits: BindingLimits, now: float) -> Binding | None:
        """Return the unexpired binding for *key*, if any, without renewing it."""
        row = self._rows.get(key)
        return None if row is None or now - row.used_at >= limits.ttl_s else row

    def renew(self, found: Binding, key: bytes, stable_id: str, now: float) -> BindingOutcome:
        """Mark a binding as used now, point it at *stable_id*, and return REUSED or REBOUND.

        A binding that was made with the previous secret is moved to the new *key*.
        """
        if found.key != key:
            del self._rows[found.key]
            found.key, found.shared_at = key, NEVER_SHARED
            self._rows[key] = found
        self._rows.move_to_end(key)
        found.used_at = now
        if found.stable_id == stable_id:
            return _REUSED
        found.stable_id = stable_id
        return BindingOutcome.REBOUND

    def create(
        self, key: bytes, stable_id: str, tenant_tag: bytes, limits: BindingLimits, now: float
    ) -> BindingOutcome:
        """Bind a new session to its candidate, unless a limit prevents it."""
        self.sweep(limits, now)
        if len(self._rows) >= limits.max_entries:
            return BindingOutcome.FULL
        if not self._rate_limiter.may_create(tenant_tag, limits.rate, now):
            return BindingOutcome.LIMITED
        self._rows[key] = Binding(key, stable_id, now)
        return BindingOutcome.CREATED

    def adopt(self, key: bytes, stable_id: str, limits: BindingLimits, now: float) -> None:
        """Add a binding that another edge created, unless the session is bound here or the table is full."""
        self.sweep(limits, now)
        if key not in self._rows and len(self._rows) < limits.max_entries:
            self._rows[key] = Binding(key, stable_id, now)

    def sweep(self, limits: BindingLimits, now: float) -> int:
        """Remove expired bindings and return their number."""
        before = len(self._rows)
        while self._rows:
            oldest = next(iter(self._rows.values()))
            if now - oldest.used_at < limits.ttl_s:
                break
            self._rows.popitem(last=False)
        return before - len(self._rows)
