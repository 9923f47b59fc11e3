"""Exchange spend and reservations with the store, before and after each transaction on a usage file.

Before it decides on waiting requests, a process announces them as *claims*, and reads the others' spend,
reservations and claims in the same step. Of two processes that want the same money, the later one therefore
sees the earlier one. Afterwards it replaces its claims by the reservations that it granted. If further
requests have arrived by then, one exchange does that and announces them.

A month has three keys, which start with `PREFIX:spend:MONTH:`.

shares    a hash of the shares that `edge.money.shares` explains, and of each session's latest exchange number
changes   a sorted set of the shares' names in the order of their last change, so that a reader can resume
reserved  a hash of each process's reservations and claims. They lapse by the store's clock

A store that does not know a session's latest exchange was emptied or restored. It gets every share again, in
a session with a new name, since a backup that is restored later has a high number under the old one.
"""

from __future__ import annotations

import json
import logging
import secrets
import time
from contextlib import suppress
from itertools import islice
from typing import Final

from pydantic import NonNegativeFloat, TypeAdapter, ValidationError

from edge.money.caps import Reservation
from edge.money.copies import EarlierSpend
from edge.money.shares import Item, Share, Sharing, item_of
from edge.money.tariffs import Payee
from edge.money.transaction import Batch, CommitResult
from edge.store.client import Store
from edge.store.connection import StoreConnection, StoreFailure
from edge.store.settings import StorePlan

log = logging.getLogger("edge.usage")

_PAGE: Final = 1000
_REFRESH_S: Final = 0.5
_CHECK_ALL_S: Final = 10.0
_LEASE_S: Final = 15
_KEEP_S: Final = 35 * 86_400

# ARGV: session, last answered exchange, cursor, process, its reservations, and a share on each line.
# A share is [item, writer, version, amount], and its name is [item, writer].
_SCRIPT: Final = f"""
local shares, changes, reserved = KEYS[1], KEYS[2], KEYS[3]
if redis.call('EXISTS', shares, changes) < 2 then
  redis.call('DEL', shares, changes)
  redis.call('ZADD', changes, 0, '')
end
local is_lost = (tonumber(redis.call('HGET', shares, ARGV[1])) or 0) < tonumber(ARGV[2])
if is_lost then return 'null' end
redis.call('HSET', shares, ARGV[1], ARGV[2] + 1)
local cursor, news = ARGV[3], {{}}
local found = redis.call('ZRANGEBYSCORE', changes, '(' .. cursor, '+inf', 'WITHSCORES', 'LIMIT', 0, {_PAGE})
for i = 1, #found, 2 do
  news[#news + 1] = redis.call('HGET', shares, found[i]) or ''
  cursor = found[i + 1]
end
for share in string.gmatch(ARGV[6], '[^\\n]+') do
  local name, version = string.match(share, '^(.*), (%d+),[^,]*$')
  name = name .. ']'
  local stored = string.match(redis.call('HGET', shares, name) or '', '(%d+),[^,]*$')
  if (tonumber(stored) or -1) < tonumber(version) then
    local change = redis.call('HINCRBY', shares, 'changes', 1)
    redis.call('ZADD', changes, change, name)
    redis.call('HSET', shares, name, share)
    if #news < {_PAGE} then cursor = change end
  end
end
local now, others = tonumber(redis.call('TIME')[1]), {{}}
local leases = redis.call('HGETALL', reserved)
for i = 1, #leases, 2 do
  local renewed, held = string.match(leases[i + 1], '^(%d+) (.*)')
  if leases[i] == ARGV[4] or math.abs(now - (renewed or 0)) > {_LEASE_S} then
    redis.call('HDEL', reserved, leases[i])
  else
    others[leases[i]] = held
  end
end
if ARGV[5] ~= '' then redis.call('HSET', reserved, ARGV[4], now .. ' ' .. ARGV[5]) end
for _, key in ipairs(KEYS) do redis.call('EXPIRE', key, {_KEEP_S}) end
return cjson.encode({{cursor, news, others}})
"""

_Held = list[tuple[Item, NonNegativeFloat, NonNegativeFloat]]
"""The reserved USD of each item, and the part of them that is already booked."""
_RUNNING_AND_CLAIMED: Final = TypeAdapter(tuple[_Held, _Held])
_SHARE: Final = TypeAdapter(Share)


class SpendSync:
    """One process's link between a usage file and the store, for one month.

    Attributes:
        plan: The store's settings.
        month: The month, such as `2027-01`.
        has_rival: Another process was deciding on claims during the last transaction.
    """

    def __init__(self, store: Store, plan: StorePlan, month: str, process: int) -> None:
        self.plan = plan
        self.month = month
        self.has_rival = False
        self._store = store
        self._process = process
        self._connection = StoreConnection(plan.settings)
        self._keys = [plan.key(f"spend:{month}:{name}") for name in ("shares", "changes", "reserved")]
        self._writer = secrets.token_hex(8)
        self._version = 0
        self._credited: dict[Item, float] = {}
        self._session = secrets.token_hex(8)
        self._exchanges = 0
        self._cursor = 0
        self._is_up = True
        self._needs_all = True
        self._refresh_at = 0.0
        self._check_all_at = 0.0
        self._checked_payees: dict[Payee, str] = {}
        self._has_news = False
        self._unsent: dict[tuple[Item, str], Share] = {}
        self._received: list[Share] = []
        self._running: list[Reservation] = []
        self._others: dict[int, list[Reservation]] = {}
        self._declared: list[Share] = []
        self._has_warned_of_copy = False

    @property
    def is_behind(self) -> bool:
        """Whether the store needs another exchange, even if no request comes."""
        return self._has_news or self._needs_all or not self._is_up

    async def before(self, batch: Batch, *, needs_store: bool) -> Sharing:
        """Announce the batch's claims, and return what its transaction must know."""
        now = time.monotonic()
        self.has_rival = False
        # A batch with charges is refreshed by the exchange that publishes them.
        needs_refresh = now >= self._refresh_at and not batch.entries.charges
        if batch.claims or batch.tenants or self.is_behind or needs_refresh:
            claimed: list[Reservation] = []
            for claim in batch.claims:
                claimed += claim.running(batch.today, 0.0)
            await self._exchange(claimed)
        # A reload can put earlier spend under an account.
        checks_all = now >= self._check_all_at or batch.payees != self._checked_payees
        self._version += 1
        return Sharing(
            self.plan.settings.options.key_prefix,
            self._writer,
            self._version,
            self._received,
            self._others,
            checks_all=checks_all,
            sends_all=self._needs_all,
            refuses=needs_store and not self._is_up,
            credited=self._credited,
        )

    def after(self, batch: Batch, statement: CommitResult | None) -> None:
        """Note the transaction's result, which is None if it failed. `publish` or `before` must follow."""
        running_before = self._running
        if statement is not None:
            self._received = []
            self._needs_all = False
            self._running = statement.running
            for share in statement.shares:
                self._unsent[share.item, share.writer] = share
                if (share.writer, share.version) == (self._writer, self._version):
                    self._credited[share.item] = share.amount
            if statement.is_new_file:  # it lacks the shares that were received earlier
                self._cursor = 0
            if statement.earlier is not None:
                self._check_all_at = time.monotonic() + _CHECK_ALL_S
                self._checked_payees = batch.payees
                self._follow_copy(statement.earlier)
        self._has_news = bool(batch.claims or self._unsent) or self._running != running_before

    async def publish(self) -> None:
        """Withdraw the last transaction's claims, and send its result."""
        if self._has_news or time.monotonic() >= self._refresh_at:
            self._has_news = False
            await self._exchange([])

    async def close(self) -> None:
        self._store.note_failure(self, None)
        await self._connection.close()

    def _follow_copy(self, earlier: EarlierSpend) -> None:
        """Send what `mark-copy` has withdrawn, or ask for it. Only the operator knows if a file is a copy."""
        declared = earlier.declared()
        if declared != self._declared:
            self._declared = declared
            self._unsent.update({(each.item, each.writer): each for each in declared})
        if not self._has_warned_of_copy and earlier.may_be_copy():
            self._has_warned_of_copy = True
            reason = (
                "it is unknown whether this usage file of 0.6.0 or earlier is a copy or backup of another, "
                "so both count: if it is, run `praxis-edge mark-copy DAY` here, with the day of the copy"
            )
            log.warning("earlier spend may count twice", extra={"reason": reason})

    async def _exchange(self, claimed: list[Reservation]) -> None:
        """Send and receive all news. While the store is down, only the `Store` client waits for it."""
        if not self._is_up and not (self._store.is_usable and time.monotonic() >= self._refresh_at):
            return
        held = json.dumps([_totals(self._running), _totals(claimed)]) if self._running or claimed else ""
        try:
            while await self._exchange_page(held):
                pass
        except (StoreFailure, ValueError) as error:
            reason = str(error) if isinstance(error, StoreFailure) else "protocol"
            if self._is_up:
                log.warning("spend is not being shared", extra={"reason": reason})
            self._store.metrics.store_failures.add(reason)
            self._is_up = False
            self._others = {}
            self._store.note_failure(self, reason)
            await self._connection.close()
        else:
            self._store.note_failure(self, None)
            self._store.note_write()
            self._is_up = True
        self._refresh_at = time.monotonic() + _REFRESH_S

    async def _exchange_page(self, held: str) -> bool:
        """Make one round trip, and return whether another is needed."""
        command: list[bytes | str | int] = ["EVAL", _SCRIPT, len(self._keys), *self._keys]
        command += self._session, self._exchanges, self._cursor, self._process, held
        page = list(islice(self._unsent.items(), _PAGE))
        command.append("\n".join([json.dumps(share) for _, share in page]))
        (reply,) = await self._connection.execute([command])
        if reply is None:
            raise StoreFailure("write_refused")
        answer = json.loads(reply)
        if answer is None:
            if not self._exchanges:
                raise StoreFailure("protocol")
            self._session = secrets.token_hex(8)
            self._exchanges = 0
            self._cursor = 0
            self._needs_all = True
            return True
        cursor, news, others = answer
        self._exchanges += 1
        self._cursor = int(cursor)
        for name, _ in page:
            del self._unsent[name]
        for text in news:
            with suppress(ValidationError):  # one damaged share must not hide the rest
                self._received.append(_SHARE.validate_json(text))
        self._others = {}
        for process, text in dict(others).items():
            running, claimed = _RUNNING_AND_CLAIMED.validate_json(text)
            self.has_rival |= bool(claimed)
            self._others[int(process)] = [
                Reservation(item.day, item.scope, reserved_usd, charged_usd, 0.0)
                for item, reserved_usd, charged_usd in running + claimed
            ]
        return bool(self._unsent) or len(news) == _PAGE


def _totals(reservations: list[Reservation]) -> _Held:
    totals: dict[Item, tuple[float, float]] = {}
    for each in reservations:
        item = item_of(each.scope, each.day)
        reserved_usd, charged_usd = totals.get(item, (0.0, 0.0))
        totals[item] = (reserved_usd + each.reserved_usd, charged_usd + each.charged_usd)
    return [(item, *amounts) for item, amounts in totals.items()]
