"""Exchange quota counts with the store.

A window is one hash with each tenant's totals and each process's share of them. A process writes its share as
an absolute value, so a repeated command counts nothing twice, and a store that lost its data is refilled.
"""

from __future__ import annotations

import secrets
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from edge.filters.quota.state import Usage, WindowCounts
from edge.store.client import Store, Waiter
from edge.store.settings import Command

_MAX_BATCH: Final = 512  # tenants per exchange
_REFRESH_S: Final = 1.0
_GRACE_S: Final = 60  # a window's hash outlives it, for gateways whose clocks are behind

# ARGV: writer, TTL, then (tenant, requests, tokens)... Returns the other writers' (requests, tokens)...
_SCRIPT: Final = """
local others = {}
for i = 3, #ARGV, 3 do
  for j, kind in ipairs({'r:', 't:'}) do
    local total, own = kind .. ARGV[i], ARGV[1] .. kind .. ARGV[i]
    local found = redis.call('HMGET', KEYS[1], total, own)
    local rest = (tonumber(found[1]) or 0) - (tonumber(found[2]) or 0)
    if found[2] ~= ARGV[i + j] then
      redis.call('HSET', KEYS[1], own, ARGV[i + j], total, string.format('%.0f', rest + ARGV[i + j]))
    end
    others[#others + 1] = rest
  end
end
redis.call('EXPIRE', KEYS[1], ARGV[2])
return others
"""

_Sent = tuple[Usage, int, int, list[Waiter]]


class QuotaSync:
    """The StoreUser of one quota. Kept across reloads, with the requests that wait for it."""

    def __init__(self, store: Store, counts: WindowCounts, key: bytes, wall: Callable[[], float]) -> None:
        self.store = store
        self._counts, self._key, self._wall = counts, key, wall
        self._changed: dict[Usage, None] = {}
        self._waiting: dict[Usage, list[Waiter]] = {}
        self._stale: deque[Usage] = deque()
        self._window = -1
        self._refreshed_at = 0.0

    def mark(self, usage: Usage) -> None:
        """Include *usage* in the next batch."""
        if usage.window > self._window:  # or an outage would accumulate past windows
            self._window, self._changed = usage.window, {}
        self._changed[usage] = None

    def wait(self, usage: Usage, then: Callable[[bool], None]) -> None:
        """Call *then* once the store has counted *usage* as it is now, or has failed to in time."""
        self._waiting.setdefault(usage, []).append(self.store.wait(then))

    def commands(self) -> list[Command]:
        by_window: dict[int, list[_Sent]] = {}
        for usage in self._due():
            self._changed.pop(usage, None)
            sent = usage, usage.unsynced_requests, usage.unsynced_tokens, self._waiting.pop(usage, [])
            by_window.setdefault(usage.window, []).append(sent)
        if self._waiting or self._changed:
            self.store.wake()
        return [self._command(window, batch) for window, batch in by_window.items()]

    def _due(self) -> list[Usage]:
        """Choose tenants with waiting requests, then changed ones, then idle ones about once a second."""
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
        self._counts.writer = self._counts.writer or secrets.token_hex(8)
        key, ttl_s = b"%b:%d" % (self._key, window), self._counts.reset_s(self._wall()) + _GRACE_S
        arguments: list[bytes | str | int] = ["EVAL", _SCRIPT, 1, key, self._counts.writer, ttl_s]
        for usage, *_ in batch:
            arguments += usage.tenant.encode(errors="surrogatepass"), usage.requests, usage.tokens
        return Command(arguments, partial(self._done, batch))

    def _done(self, batch: list[_Sent], others: list[int] | None) -> None:
        for at, (usage, requests, tokens, waiters) in enumerate(batch):
            if others is not None:
                usage.other_requests, usage.other_tokens = others[2 * at], others[2 * at + 1]
                usage.unsynced_requests -= requests
                usage.unsynced_tokens -= tokens
                usage.is_synced = True
            for waiter in waiters:
                waiter.finish("failed" if others is None else "answered")
