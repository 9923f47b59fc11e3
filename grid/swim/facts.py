"""Store facts: the latest payload that each site (origin) published on each channel (lane).

A fact too large for a datagram is announced by digest, and fetched from the announcer by push/pull unless the
payload is already stored.

An origin that lost its checkpoint may reuse a revision. The greater digest then wins everywhere until the
origin notices and publishes a higher revision.

Each node adds to a fact's age with its own clock, so clocks are never compared across sites.
"""

import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from zlib import crc32

from grid.swim.codec import DIGEST_BYTES, MAX_COUNT, EncodeError, fact_bytes, fact_tail
from grid.swim.messages import Fact, Lane
from grid.swim.tuning import MAX_INLINE, MAX_PAYLOAD

Key = tuple[Lane, str]
"""The key of one gossiped value (fact): its channel (lane) and the site that published it."""

FETCH_TRIES = 5
"""How many times a node tries to fetch a large gossip payload that a peer announced by digest.

After that, the payload is left to the periodic push/pull.
"""


def digest_of(payload: bytes) -> bytes:
    return hashlib.sha256(payload).digest()[:DIGEST_BYTES]


@dataclass(slots=True)
class StoredFact:
    """One site's latest gossip payload on one channel (lane), as this node stores it.

    `published_at` is on the local clock.
    """

    lane: Lane
    origin: str
    revision: int
    digest: bytes
    payload: bytes
    published_at: float

    @property
    def key(self) -> Key:
        return self.lane, self.origin

    @property
    def is_inline(self) -> bool:
        return len(self.payload) <= MAX_INLINE

    def encode(self, now: float, *, whole: bool) -> bytes:
        """Encode this gossiped value for a SWIM message.

        The payload is included if it fits a datagram, or if *whole* is set, as for TCP. Otherwise only its
        digest is.
        """
        return self._as_bytes(now, inline=whole or self.is_inline)

    def encode_digest(self, now: float) -> bytes:
        """Encode this gossiped value for a SWIM message, with the payload's digest but not the payload."""
        return self._as_bytes(now, inline=False)

    def _as_bytes(self, now: float, *, inline: bool) -> bytes:
        tail = fact_tail(self.origin, self.digest, self.payload if inline else None)
        return fact_bytes(tail, self.lane, self.revision, now - self.published_at, inline)

    def checksum(self) -> int:
        return crc32(f"{self.lane:d}/{self.origin}/{self.revision}/".encode() + self.digest)


@dataclass(slots=True)
class PendingFetch:
    """A large gossip payload that a peer announced by digest, still to be fetched from `address`."""

    revision: int
    address: str
    next_at: float
    tries: int = 0


class FactStore:
    """Stores the gossip payloads (facts) of all sites, up to `limit`, and a digest over them."""

    __slots__ = ("_stored", "digest", "fetches", "limit")

    def __init__(self, limit: int) -> None:
        self._stored: dict[Key, StoredFact] = {}
        self.fetches: dict[Key, PendingFetch] = {}
        self.digest = 0
        self.limit = limit

    def __iter__(self) -> Iterator[StoredFact]:
        return iter(self._stored.values())

    def get(self, lane: Lane, origin: str) -> StoredFact | None:
        return self._stored.get((lane, origin))

    def revisions(self, origin: str) -> Mapping[Lane, int]:
        return {h.lane: h.revision for h in self._stored.values() if h.origin == origin}

    def publish(self, lane: Lane, origin: str, revision: int, payload: bytes, now: float) -> StoredFact:
        """Store and return a value that this site gossips on the channel *lane*.

        Raises EncodeError, changing nothing, if the payload is too large.
        """
        if len(payload) > MAX_PAYLOAD:
            raise EncodeError(f"a payload of {len(payload)} bytes exceeds the limit of {MAX_PAYLOAD}")
        return self._store(StoredFact(lane, origin, revision, digest_of(payload), payload, now))

    def apply(self, fact: Fact, holder: str, now: float) -> StoredFact | None:
        """Store and return a gossiped value (fact) from a peer, or return None if it is not stored.

        It is not stored if it is no newer than the stored one, or if the store is full. If only its digest
        arrived and the stored payload differs, a fetch from the address *holder* is scheduled instead.
        """
        key = (fact.lane, fact.origin)
        stored = self._stored.get(key)
        if stored is not None and (fact.revision, fact.digest) <= (stored.revision, stored.digest):
            return None
        payload = fact.payload
        if payload is None:
            if stored is None or stored.digest != fact.digest:
                self._schedule_fetch(key, fact, holder, now)
                return None
            payload = stored.payload
        if stored is None and len(self._stored) >= self.limit:
            return None
        published_at = now - fact.age_s
        return self._store(
            StoredFact(fact.lane, fact.origin, fact.revision, digest_of(payload), payload, published_at)
        )

    def forget(self, origin: str) -> None:
        for lane in Lane:
            self.fetches.pop((lane, origin), None)
            if stored := self._stored.pop((lane, origin), None):
                self.digest ^= stored.checksum()

    def orphaned_origins(self, known: Mapping[str, object], published_before: float) -> list[str]:
        """Return the sites that are not in *known* and have a fact older than *published_before*."""
        return [
            h.origin
            for h in self._stored.values()
            if h.origin not in known and h.published_at < published_before
        ]

    def next_fetch(self, cooldowns: Mapping[str, float]) -> float:
        """Return when the next large gossip payload is due to be fetched. At least one must be pending.

        *cooldowns* has the earliest time at which each peer address may be asked again.
        """
        return min(max(fetch.next_at, cooldowns.get(fetch.address, 0.0)) for fetch in self.fetches.values())

    def due_fetches(self, now: float, again_s: float, cooldowns: Mapping[str, float]) -> list[str]:
        """Return the peer addresses from which large gossip payloads are due to be fetched now.

        Each such fetch is scheduled again in *again_s* seconds, until it has been tried FETCH_TRIES times.
        """
        addresses: dict[str, None] = {}
        for key, fetch in list(self.fetches.items()):
            if max(fetch.next_at, cooldowns.get(fetch.address, 0.0)) > now:
                continue
            addresses[fetch.address] = None
            fetch.next_at, fetch.tries = now + again_s, fetch.tries + 1
            if fetch.tries >= FETCH_TRIES:
                del self.fetches[key]
        return list(addresses)

    def _schedule_fetch(self, key: Key, fact: Fact, holder: str, now: float) -> None:
        fetch = self.fetches.get(key)
        if fetch is not None and fetch.revision >= fact.revision:
            fetch.address = holder
        elif fetch is not None or len(self.fetches) < self.limit:
            self.fetches[key] = PendingFetch(fact.revision, holder, now)

    def _store(self, stored: StoredFact) -> StoredFact:
        key = (stored.lane, stored.origin)
        if (before := self._stored.get(key)) is not None:
            self.digest ^= before.checksum()
        if (fetch := self.fetches.get(key)) is not None and fetch.revision <= stored.revision:
            del self.fetches[key]
        self._stored[key] = stored
        self.digest ^= stored.checksum()
        return stored


def next_revision(revision: int) -> int:
    return min(revision + 1, MAX_COUNT)
