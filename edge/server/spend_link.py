"""Exchange one month's spend records (shares) and reservations with the Redis or Valkey store.

A month has four keys, which start with `PREFIX:spend:MONTH:`.

- `shares`: a hash of the shares that `edge.money.shares` explains, and of each session's latest exchange
  number.
- `changes`: a sorted set of the shares' names in the order of their last change, so that a reader can resume.
- `reserved`: a hash of each process's reservations and claims. They expire by the store's clock.
- `queued`: the same for the places of its requests that wait under a cap.

The hash `PREFIX:spend:files` has the time at which each usage file was last seen. They share what is left of
a limit while the store is down.

A store that does not know a session's latest exchange was emptied or restored. It gets every share again, in
a session with a new name, since a backup that is restored later has a high number under the old one.
"""

import json
import secrets
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import islice
from typing import Final

from pydantic import NonNegativeFloat, TypeAdapter, ValidationError

from edge.money.caps import Reservation
from edge.money.shares import Breakdown, Item, Share, item_of
from edge.store.connection import StoreConnection, StoreFailure
from edge.store.settings import StorePlan

_PAGE: Final = 1000
LEASE_S: Final = 15
_KEEP_S: Final = 35 * 86_400

# ARGV: session, last answered exchange, cursor, process, its reservations, a share on each line, its file,
# its places in queues.
# A share is [item, writer, version, amount], and its name is [item, writer].
_SCRIPT: Final = f"""
local shares, changes, reserved, queued, seen_at = unpack(KEYS)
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
local now = tonumber(redis.call('TIME')[1])
local function renew(key, own)
  local others, leases = {{}}, redis.call('HGETALL', key)
  for i = 1, #leases, 2 do
    local renewed, held = string.match(leases[i + 1], '^(%d+) (.*)')
    if leases[i] == ARGV[4] or math.abs(now - (renewed or 0)) > {LEASE_S} then
      redis.call('HDEL', key, leases[i])
    else
      others[leases[i]] = held
    end
  end
  if own ~= '' then redis.call('HSET', key, ARGV[4], now .. ' ' .. own) end
  return others
end
local others, places = renew(reserved, ARGV[5]), renew(queued, ARGV[8])
if ARGV[7] ~= '' then redis.call('HSET', seen_at, ARGV[7], now) end
local seen, files = redis.call('HGETALL', seen_at), 0
for i = 1, #seen, 2 do
  if math.abs(now - (tonumber(seen[i + 1]) or 0)) > {LEASE_S} then
    redis.call('HDEL', seen_at, seen[i])
  else
    files = files + 1
  end
end
for _, key in ipairs(KEYS) do redis.call('EXPIRE', key, {_KEEP_S}) end
return cjson.encode({{cursor, news, others, places, files}})
"""

_Held = list[tuple[Item, NonNegativeFloat, NonNegativeFloat]]
"""Money reserved for unfinished requests, in the form that is sent to the store.

Each entry has the Item (what the money counts against, and the day), the reserved USD, and the USD already
charged.
"""
_RUNNING_AND_CLAIMED: Final = TypeAdapter(tuple[_Held, _Held])
_SHARE: Final = TypeAdapter(Share)
_BREAKDOWN: Final = TypeAdapter(Breakdown)
_QUEUED: Final = TypeAdapter(_Held)  # the last number is the time of arrival


class SpendLink:
    """One process's connection to the store for exchanging one month's spend.

    Attributes:
        prefix: The store's `key_prefix`.
        received: The spend records that were fetched from the store and are not yet saved in the usage file.
        others: By process ID, the money that other processes have reserved, or ask for (their claims).
        has_rival: Becomes True when an exchange shows that another process is also asking to reserve money.
        needs_all: True if all of the usage file's spend records must be offered to the store, as at first or
            after the store lost its data.
        files: How many usage files the store has seen in the last 15 s.
    """

    def __init__(self, plan: StorePlan, month: str, process: int = 0, file_id: str = "") -> None:
        self.prefix = plan.settings.options.key_prefix
        self.received: list[Share | Breakdown] = []
        self.others: dict[int, list[Reservation]] = {}
        self.has_rival = False
        self.needs_all = True
        self._process = process
        self.files = 0
        self._file_id = file_id
        self._connection = StoreConnection(plan.settings)
        self._keys = [
            plan.key(f"spend:{month}:{name}") for name in ("shares", "changes", "reserved", "queued")
        ]
        self._keys.append(plan.key("spend:files"))
        self._session = secrets.token_hex(8)
        self._exchanges = 0
        self._cursor = 0
        self._unsent: dict[tuple[Item, str], Share | Breakdown] = {}
        self._is_refill = False

    @property
    def has_unsent(self) -> bool:
        return bool(self._unsent)

    def on_saved(self, news: Iterable[Share | Breakdown]) -> None:
        """Clear `received`, which the usage file has saved, and queue *news* to be sent to the store.

        *news* are spend records from the usage file. On the first sync, those just received from the store
        are not sent back.
        """
        in_store = set(self.received) if self.needs_all and not self._is_refill else set()
        for each in news:
            if each not in in_store:
                self._unsent[each.item, each.writer] = each
        self.received = []
        self.needs_all = False

    def rewind(self) -> None:
        """Reset the read position, so that the next exchange fetches all the month's spend records again."""
        self._cursor = 0

    async def exchange(self, held: Sequence[Reservation] = (), claimed: Sequence[Reservation] = ()) -> None:
        """Send queued spend records to the store, fetch new ones, and replace our reservations there.

        *held* are this process's granted reservations, and *claimed* those that its waiting requests ask for.
        Raises StoreFailure.
        """
        running = [each for each in held if not each.since]
        text = json.dumps([_totals(running), _totals(claimed)]) if running or claimed else ""
        places = [(item_of(one.scope, one.day), one.reserved_usd, one.since) for one in held if one.since]
        try:
            while await self._exchange_page(text, json.dumps(places) if places else ""):
                pass
        except ValueError:
            raise StoreFailure("protocol") from None

    async def close(self) -> None:
        self.others = {}
        await self._connection.close()

    async def _exchange_page(self, held: str, queued: str) -> bool:
        """Send and fetch up to 1,000 spend records in one store call; return whether another is needed.

        *held* and *queued* are the JSON that replaces this process's entries in those hashes of the store.
        Raises StoreFailure, or ValueError for a malformed reply.
        """
        command: list[bytes | str | int] = ["EVAL", _SCRIPT, len(self._keys), *self._keys]
        command += self._session, self._exchanges, self._cursor, self._process, held
        page = list(islice(self._unsent.items(), _PAGE))
        command.append("\n".join([json.dumps(share) for _, share in page]))
        command += self._file_id, queued
        (reply,) = await self._connection.execute([command])
        if reply is None:
            raise StoreFailure("write_refused", self._connection.refusal)
        answer = json.loads(reply)
        if answer is None:
            if not self._exchanges:
                raise StoreFailure("protocol")
            self._session = secrets.token_hex(8)
            self._exchanges = 0
            self._cursor = 0
            self.needs_all = True
            self._is_refill = True
            return True
        cursor, news, others, places, self.files = answer
        self._exchanges += 1
        self._cursor = int(cursor)
        for name, _ in page:
            del self._unsent[name]
        for text in news:
            with suppress(ValidationError):  # one damaged share must not hide the rest
                is_breakdown = text.endswith('"]')
                self.received.append(
                    _BREAKDOWN.validate_json(text) if is_breakdown else _SHARE.validate_json(text)
                )
        self.others = {}
        for process, text in dict(others).items():
            running, claimed = _RUNNING_AND_CLAIMED.validate_json(text)
            self.has_rival |= bool(claimed)
            self.others[int(process)] = [
                Reservation(item.day, item.scope, reserved_usd, charged_usd, 0.0)
                for item, reserved_usd, charged_usd in running + claimed
            ]
        for process, text in dict(places).items():
            for item, usd, since in _QUEUED.validate_json(text):
                place = Reservation(item.day, item.scope, usd, 0.0, since)
                self.others.setdefault(int(process), []).append(place)
        return bool(self._unsent) or len(news) == _PAGE


def _totals(reservations: Sequence[Reservation]) -> _Held:
    totals: dict[Item, tuple[float, float]] = {}
    for each in reservations:
        item = item_of(each.scope, each.day)
        reserved_usd, charged_usd = totals.get(item, (0.0, 0.0))
        totals[item] = (reserved_usd + each.reserved_usd, charged_usd + each.charged_usd)
    return [(item, *amounts) for item, amounts in totals.items()]
