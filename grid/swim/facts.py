"""Store facts: the latest versioned payload that each origin published on each lane.

A fact too large for a datagram is announced by digest, and fetched from the announcer by push/pull unless the
payload is already stored.

An origin that lost its checkpoint may reuse a revision. The greater digest then wins everywhere until the
origin notices and publishes a higher revision.

Each node adds to a fact's age with its own clock, so clocks are never compared across sites.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from zlib import crc32

from grid.swim.codec import DIGEST_BYTES, MAX_COUNT, Unspeakable, fact_bytes, fact_tail
from grid.swim.messages import Fact, Lane
from grid.swim.tuning import MAX_INLINE, MAX_PAYLOAD

Key = tuple[Lane, str]
"""Identifies a fact as (lane, origin)."""

FETCH_TRIES = 5
"""Fetch attempts before leaving a fact to the periodic push/pull."""


def digest_of(payload: bytes) -> bytes:
    return hashlib.sha256(payload).digest()[:DIGEST_BYTES]


@dataclass(slots=True)
class Held:
    """A fact with its payload. `published_at` is on the local clock."""

    lane: Lane
    origin: str
    revision: int
    digest: bytes
    payload: bytes
    said_at: float

    @property
    def key(self) -> Key:
        return self.lane, self.origin

    @property
    def is_inline(self) -> bool:
        return len(self.payload) <= MAX_INLINE

    def spoken(self, now: float, *, whole: bool) -> bytes:
        """Encode the fact. The payload is included if it is small or *whole* is set, as for TCP."""
        return self._as_bytes(now, inline=whole or self.is_inline)

    def announced(self, now: float) -> bytes:
        """Encode the fact without its payload."""
        return self._as_bytes(now, inline=False)

    def _as_bytes(self, now: float, *, inline: bool) -> bytes:
        tail = fact_tail(self.origin, self.digest, self.payload if inline else None)
        return fact_bytes(tail, self.lane, self.revision, now - self.said_at, inline)

    def mark(self) -> int:
        return crc32(f"{self.lane:d}/{self.origin}/{self.revision}/".encode() + self.digest)


@dataclass(slots=True)
class Want:
    """An announced payload that is still to be fetched from `address`."""

    revision: int
    address: str
    next_at: float
    tries: int = 0


class Facts:
    """Stores up to `limit` facts and maintains a digest over all of them."""

    __slots__ = ("_held", "digest", "limit", "wants")

    def __init__(self, limit: int) -> None:
        self._held: dict[Key, Held] = {}
        self.wants: dict[Key, Want] = {}
        self.digest = 0
        self.limit = limit

    def __iter__(self) -> Iterator[Held]:
        return iter(self._held.values())

    def get(self, lane: Lane, origin: str) -> Held | None:
        return self._held.get((lane, origin))

    def revisions(self, origin: str) -> Mapping[Lane, int]:
        return {h.lane: h.revision for h in self._held.values() if h.origin == origin}

    def say(self, lane: Lane, origin: str, revision: int, payload: bytes, now: float) -> Held:
        """Store a local fact. Raises EncodeError, changing nothing, if the payload is too large."""
        if len(payload) > MAX_PAYLOAD:
            raise Unspeakable(f"a payload of {len(payload)} bytes exceeds the limit of {MAX_PAYLOAD}")
        return self._keep(Held(lane, origin, revision, digest_of(payload), payload, now))

    def hear(self, fact: Fact, holder: str, now: float) -> Held | None:
        """Store and return a received fact. Return None if it is not newer or its payload must be fetched."""
        key = (fact.lane, fact.origin)
        held = self._held.get(key)
        if held is not None and (fact.revision, fact.digest) <= (held.revision, held.digest):
            return None
        payload = fact.payload
        if payload is None:
            if held is None or held.digest != fact.digest:
                self._want(key, fact, holder, now)
                return None
            payload = held.payload
        if held is None and len(self._held) >= self.limit:
            return None
        said_at = now - fact.age_s
        return self._keep(Held(fact.lane, fact.origin, fact.revision, digest_of(payload), payload, said_at))

    def forget(self, origin: str) -> None:
        for lane in Lane:
            self.wants.pop((lane, origin), None)
            if held := self._held.pop((lane, origin), None):
                self.digest ^= held.mark()

    def strangers(self, known: Mapping[str, object], said_before: float) -> list[str]:
        """Return the non-member origins that have facts older than the given time."""
        return [h.origin for h in self._held.values() if h.origin not in known and h.said_at < said_before]

    def next_want(self, resting: Mapping[str, float]) -> float:
        """Return the time of the next fetch. *cooldowns* has the earliest allowed time per address."""
        return min(max(want.next_at, resting.get(want.address, 0.0)) for want in self.wants.values())

    def due_wants(self, now: float, again_s: float, resting: Mapping[str, float]) -> list[str]:
        """Return the addresses to fetch from now, and schedule retries up to FETCH_TRIES."""
        addresses: dict[str, None] = {}
        for key, want in list(self.wants.items()):
            if max(want.next_at, resting.get(want.address, 0.0)) > now:
                continue
            addresses[want.address] = None
            want.next_at, want.tries = now + again_s, want.tries + 1
            if want.tries >= FETCH_TRIES:
                del self.wants[key]
        return list(addresses)

    def _want(self, key: Key, fact: Fact, holder: str, now: float) -> None:
        want = self.wants.get(key)
        if want is not None and want.revision >= fact.revision:
            want.address = holder
        elif want is not None or len(self.wants) < self.limit:
            self.wants[key] = Want(fact.revision, holder, now)

    def _keep(self, held: Held) -> Held:
        key = (held.lane, held.origin)
        if (before := self._held.get(key)) is not None:
            self.digest ^= before.mark()
        if (want := self.wants.get(key)) is not None and want.revision <= held.revision:
            del self.wants[key]
        self._held[key] = held
        self.digest ^= held.mark()
        return held


def next_revision(revision: int) -> int:
    return min(revision + 1, MAX_COUNT)
