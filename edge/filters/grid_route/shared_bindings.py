"""Share session affinity bindings between edges through the store (Redis). Routing reads a local copy.

    local miss     ask the store, under its deadline
    new or in use  write in the background, unless the store has a binding, which then wins
    moved          overwrite, and append to the change feed, which updates every other edge's table

Without the feed, an edge that had served a session would send it back to the provider that it left. The store
sees only affinity keys and stable IDs.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final

from edge.routing.placement import PlacementRules, Session
from edge.routing.sessions.affinity import session_key
from edge.routing.sessions.bindings import NEVER_SHARED, Binding, BindingOutcome, SessionBindings
from edge.store.client import Store, Waiter
from edge.store.settings import Command, StorePlan

_MAX_BATCH: Final = 256  # commands of each kind per exchange
_MAX_LOOKUPS: Final = 4_096
_RENEW_S: Final = 30.0

# KEYS: binding, index, feed. ARGV: affinity key, stable ID, TTL in ms, most bindings, 1 if moved.
# The index holds each binding's expiry time, to count them. Returns the stable ID in force.
_WRITE: Final = """
local found, moved = redis.call('GET', KEYS[1]), ARGV[5] == '1'
local id = not moved and found or ARGV[2]
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local function keep(key)
  if redis.call('PTTL', key) < tonumber(ARGV[3]) then redis.call('PEXPIRE', key, ARGV[3]) end
end
redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', now)
if found or redis.call('ZCARD', KEYS[2]) < tonumber(ARGV[4]) then
  redis.call('SET', KEYS[1], id, 'PX', ARGV[3])
  redis.call('ZADD', KEYS[2], now + ARGV[3], ARGV[1])
  keep(KEYS[2])
end
if moved then
  redis.call('XADD', KEYS[3], 'MAXLEN', '~', ARGV[4], '*', ARGV[1], id)
  keep(KEYS[3])
end
return id
"""


@dataclass(slots=True)
class BindingBacklog:
    """Session binding writes and lookups that wait for the store, kept across reloads and outages.

    moved: the affinity keys of sessions that moved to another candidate, kept until the store confirms the
        write. The value distinguishes a move from a later move of the same session.
    lookups: for each lookup, the session's affinity keys (the current secret's first) and the waiting
        request.
    """

    moved: dict[bytes, object] = field(default_factory=dict)
    renewed: dict[bytes, None] = field(default_factory=dict)
    lookups: list[tuple[list[bytes], Waiter]] = field(default_factory=list)


@dataclass(slots=True, repr=False)
class SharedBindings:
    """Syncs one grid_route's session bindings with the store, as a StoreUser."""

    store: Store
    plan: StorePlan
    rules: PlacementRules
    table: SessionBindings
    backlog: BindingBacklog
    now: Callable[[], float]

    def missing_keys(self, session: Session, kind: str, name: str) -> list[bytes] | None:
        """Return the keys under which to look up a session's binding in the store, one per affinity secret.

        Returns None if this process already has a binding for the session, if the store is unavailable, or if
        too many lookups are waiting.
        """
        rules, now = self.rules, self.now()
        key = session.affinity_key(rules, kind, name)
        if self.table.find(key, rules.limits, now) is not None:
            return None
        if not self.store.is_usable or len(self.backlog.lookups) >= _MAX_LOOKUPS:
            return None
        former = [session_key(each, session.tenant, session.id, kind, name) for each in rules.secrets[1:]]
        return None if any(self.table.find(each, rules.limits, now) for each in former) else [key, *former]

    def look_up(self, keys: list[bytes], then: Callable[[], None]) -> None:
        """Queue a lookup of a session's binding in the store, and call *then* when it ends or fails.

        A binding that is found under one of *keys* is first copied into the local table.
        """
        self.backlog.lookups.append((keys, self.store.wait(lambda _: then())))

    def note(self, key: bytes, outcome: BindingOutcome, now: float) -> None:
        """Queue a write of a session binding to the store, if it is new, has moved or is due for renewal."""
        backlog, limits = self.backlog, self.rules.limits
        row = self.table.find(key, limits, now)
        if row is None:
            return
        if outcome is BindingOutcome.REBOUND:
            if len(backlog.moved) >= limits.max_entries:
                del backlog.moved[next(iter(backlog.moved))]
            backlog.moved[key] = object()
        elif now - row.shared_at >= self._renew_s and len(backlog.renewed) < limits.max_entries:
            backlog.renewed[key] = None
        else:
            return
        row.shared_at = now
        if outcome is BindingOutcome.REUSED:
            self.store.wake_soon()
        else:
            self.store.wake()

    def follow(self, key: bytes, stable_id: bytes) -> None:
        """Rebind a session that the store's change feed reports as moved to *stable_id*.

        Unknown sessions are ignored. If this edge has an unconfirmed move of its own, it asks the store again
        instead.
        """
        row = self._row(key)
        if row is None:
            return
        # This edge has moved the same session, and either move may be the later one. The store is asked for
        # the binding in force once our own write has gone out.
        if key in self.backlog.moved:
            self.backlog.renewed[key] = None
            self.store.wake_soon()
        else:
            row.stable_id = stable_id.decode(errors="replace")

    def commands(self) -> list[Command]:
        backlog, commands = self.backlog, []
        for key, move in list(islice(backlog.moved.items(), _MAX_BATCH)):
            row = self._row(key)
            if row is None:
                del backlog.moved[key]
            else:
                commands.append(self._write(row, partial(self._moved, key, move), moved=True))
        for key in list(islice(backlog.renewed, _MAX_BATCH)):
            del backlog.renewed[key]
            row = self._row(key)
            if row is not None:
                commands.append(self._write(row, partial(self._renewed, row, row.stable_id), moved=False))
        lookups, backlog.lookups = backlog.lookups[:_MAX_BATCH], backlog.lookups[_MAX_BATCH:]
        for keys, waiter in lookups:
            commands.append(Command(["MGET", *map(self._name, keys)], partial(self._found, keys[0], waiter)))
        if backlog.lookups or backlog.renewed:
            self.store.wake()
        return commands

    @property
    def _renew_s(self) -> float:
        return min(_RENEW_S, self.rules.limits.ttl_s / 4)

    def _row(self, key: bytes) -> Binding | None:
        return self.table.find(key, self.rules.limits, self.now())

    def _name(self, key: bytes) -> bytes:
        return self.plan.key(f"binding:{key.hex()}")

    def _write(self, row: Binding, done: Callable[[bytes | None], None], *, moved: bool) -> Command:
        limits = self.rules.limits
        keys = self._name(row.key), self.plan.key("bindings"), self.plan.feed_key
        # A binding in use is renewed in the store only every `_renew_s` seconds. The store's copy lives that
        # much longer, so that it does not expire before the local one.
        ttl_ms = int((limits.ttl_s + self._renew_s) * 1000)
        values = row.key, row.stable_id, ttl_ms, limits.max_entries, int(moved)
        return Command(("EVAL", _WRITE, len(keys), *keys, *values), done)

    def _moved(self, key: bytes, move: object, reply: bytes | None) -> None:
        if reply is not None and self.backlog.moved.get(key) is move:
            del self.backlog.moved[key]
            if self.backlog.moved:
                self.store.wake()

    def _renewed(self, row: Binding, sent: str, reply: bytes | None) -> None:
        if reply is None:
            row.shared_at = NEVER_SHARED  # the session's next request tries again
        elif row.stable_id == sent and row.key not in self.backlog.moved:
            row.stable_id = reply.decode(errors="replace")

    def _found(self, key: bytes, waiter: Waiter, reply: list[bytes | None] | None) -> None:
        stable_id = next(filter(None, reply or ()), None)
        if stable_id is not None:
            self.table.adopt(key, stable_id.decode(errors="replace"), self.rules.limits, self.now())
        waiter.finish("failed" if reply is None else "answered")
