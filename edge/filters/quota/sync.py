"""Share quota counts between gateway processes through the store (Redis), using a Lua script.

Each quota window is one Redis hash, with each tenant's totals and each process's share of them. A process,
called a writer, sets its share as an absolute value, so a repeated command counts nothing twice, and a store
that lost its data is refilled.

A total's field name is `r:`, `t:` or `h:` followed by the tenant, for requests, tokens and the reservations
among those tokens. A share's field name has the writer's ID in front. The field `leases` has a deadline for
each writer with reservations, and the writer's field `held` lists their tenants. Any process releases the
reservations of a writer whose deadline has passed; if that writer was only slow, it restores them. The script
uses only the Redis commands that release 0.2.0 used, so that a Redis ACL needs no change. Gateways of 0.2.0
know only `r:` and `t:`, and see released reservations as a lower total.

After the store loses its data, the shares of processes that have ended are missing. So each process also
reports the total that it last read (`seen`) and its own part of it (`claimed`). The highest total, less all
claims, is stored as the share of a made-up writer called `lost`.
"""

import secrets
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from edge.filters.quota.state import Usage, WindowCounts
from edge.store.client import Store, Waiter
from edge.store.settings import Arguments, Command

_MAX_BATCH: Final = 512  # tenants per exchange
_REFRESH_S: Final = 1.0
_GRACE_S: Final = 60  # a window's hash outlives it, for gateways whose clocks are behind
_LEASE_S: Final = 5  # renewed by every command

# ARGV: writer, TTL, now, deadline, then (tenant, requests, tokens, held, *Usage.stored)...
# Returns the other writers' (requests, tokens, held)...
_SCRIPT: Final = """
local me, now = ARGV[1], tonumber(ARGV[3])
local function get(field) return redis.call('HMGET', KEYS[1], field)[1] end
local function share(writer, field, value)
  local found = redis.call('HMGET', KEYS[1], field, writer .. field)
  local own = tonumber(found[2])
  local rest = (tonumber(found[1]) or 0) - (own or 0)
  if value and value ~= own then
    redis.call('HSET', KEYS[1], writer .. field, string.format('%.0f', value),
      field, string.format('%.0f', rest + value))
  end
  return rest, own or 0
end
local leases, holding = cjson.decode(get('leases') or '{}'), cjson.decode(get(me .. 'held') or '{}')
for writer, deadline in pairs(leases) do
  if deadline < now and writer ~= me then
    for tenant in pairs(cjson.decode(get(writer .. 'held') or '{}')) do
      local _, held = share(writer, 'h:' .. tenant, 0)
      local _, tokens = share(writer, 't:' .. tenant)
      share(writer, 't:' .. tenant, tokens - held)
    end
    leases[writer] = nil
  end
end
local others = {}
for i = 5, #ARGV, 8 do
  if not get(me .. 'r:' .. ARGV[i]) and (ARGV[i + 4] ~= '0' or ARGV[i + 5] ~= '0') then
    for j, kind in ipairs({'r:', 't:'}) do
      local field = kind .. ARGV[i]
      local seen = math.max(tonumber(get('seen' .. field)) or 0, tonumber(ARGV[i + 3 + j]))
      local claimed = (tonumber(get('claimed' .. field)) or 0) + ARGV[i + 5 + j]
      redis.call('HSET', KEYS[1], 'seen' .. field, seen, 'claimed' .. field, claimed)
      share('lost', field, math.max(0, seen - claimed))
    end
  end
  for j, kind in ipairs({'r:', 't:', 'h:'}) do
    others[#others + 1] = share(me, kind .. ARGV[i], tonumber(ARGV[i + j]))
  end
  holding[ARGV[i]] = ARGV[i + 3] ~= '0' or nil
end
leases[me] = next(holding) and tonumber(ARGV[4]) or nil
redis.call('HSET', KEYS[1], 'leases', cjson.encode(leases), me .. 'held', cjson.encode(holding))
redis.call('EXPIRE', KEYS[1], ARGV[2])
return others
"""

type _Sent = tuple[Usage, int, int, tuple[int, int], list[Waiter]]
"""One tenant's entry in a batch for the store.

It has the Usage, the unsynced requests and tokens, the settled requests and tokens, and the waiters.
"""


def probe(key: bytes) -> Arguments:
    """Return a command that tests whether the store can run the quota script, on a scratch *key*."""
    return "EVAL", _SCRIPT, 1, key, "probe", 10, 0, 0


class QuotaSync:
    """Syncs one quota's counts with the store. It and its waiting requests survive reloads."""

    def __init__(self, store: Store, counts: WindowCounts, key: bytes, wall: Callable[[], float]) -> None:
        self.store = store
        self._counts, self._key, self._wall = counts, key, wall
        self._changed: dict[Usage, None] = {}
        self._waiting: dict[Usage, list[Waiter]] = {}
        self._stale: deque[Usage] = deque()
        self._window = -1
        self._refreshed_at = 0.0

    def mark(self, usage: Usage) -> None:
        """Queue a tenant's counts for the next exchange with the store."""
        # Counts of past windows are dropped, because they would otherwise pile up while the store is down.
        if usage.window > self._window:
            self._window, self._changed = usage.window, {}
        self._changed[usage] = None

    def wait(self, usage: Usage, then: Callable[[bool], None]) -> None:
        """Call *then* once the store has recorded the tenant's current quota counts, or has timed out.

        The argument of *then* is True if the store answered.
        """
        self._waiting.setdefault(usage, []).append(self.store.wait(then))

    def commands(self) -> list[Command]:
        by_window: dict[int, list[_Sent]] = {}
        for usage in self._due():
            self._changed.pop(usage, None)
            settled, waiters = (usage.requests, usage.tokens - usage.held), self._waiting.pop(usage, [])
            sent = usage, usage.unsynced_requests, usage.unsynced_tokens, settled, waiters
            by_window.setdefault(usage.window, []).append(sent)
        if self._waiting or self._changed:
            self.store.wake()
        else:
            self.store.wake_soon()  # counts change without notice, here and at other gateways
        return [self._command(window, batch) for window, batch in by_window.items()]

    def _due(self) -> list[Usage]:
        """Return the tenants' counts to send in the next exchange with the store.

        Those with waiting requests come first, then changed ones, then idle ones about once a second.
        """
        now = self._wall()
        if not self._stale and abs(now - self._refreshed_at) >= _REFRESH_S:
            self._counts.advance(now)
            self._stale.extend(self._counts.rows.values())
            self._refreshed_at = now
        due: dict[Usage, None] = {}
        for source in (self._waiting, self._changed):
            for usage in source:
                if len(due) >= _MAX_BATCH:
                    break
                due[usage] = None
        for _ in range(min(len(self._stale), _MAX_BATCH // 8)):
            due[self._stale.popleft()] = None
        return list(due)

    def _command(self, window: int, batch: list[_Sent]) -> Command:
        writer = self._counts.writer = self._counts.writer or secrets.token_hex(8)
        now = int(self._wall())
        key, ttl_s = b"%b:%d" % (self._key, window), self._counts.reset_s(now) + _GRACE_S
        arguments: list[bytes | str | int] = ["EVAL", _SCRIPT, 1, key, writer, ttl_s, now, now + _LEASE_S]
        for usage, *_ in batch:
            arguments += usage.tenant.encode(errors="surrogatepass"), usage.requests, usage.tokens, usage.held
            arguments += usage.stored
        return Command(arguments, partial(self._done, batch))

    def _done(self, batch: list[_Sent], others: list[int] | None) -> None:
        for at, (usage, requests, tokens, settled, waiters) in enumerate(batch):
            if others is None:
                self.mark(usage)
            else:
                usage.other_requests, usage.other_tokens, usage.other_held = others[3 * at : 3 * at + 3]
                usage.unsynced_requests -= requests
                usage.unsynced_tokens -= tokens
                usage.is_synced = True
                all_tokens = settled[1] + usage.other_tokens - usage.other_held
                usage.stored = settled[0] + usage.other_requests, all_tokens, settled[0], settled[1]
            for waiter in waiters:
                waiter.finish("failed" if others is None else "answered")
