"""Translate between one network's gossip and the operator's members and capacities. No I/O.

    SWIM events              -> GossipReceiver  -> members, capacities
    capacities, local site   -> GossipPublisher -> (lane, payload) when due

Timestamps are Unix seconds on the local clock. Other sites send only ages.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Final

from grid.crdt.lww import Lww
from grid.crdt.snapshot import Share
from grid.mesh.lanes import Heard, SiteSaid, write_metadata, write_state
from grid.reconcile.told import MAX_RECORDS, ToldRejected, hear, tell
from grid.reconcile.world import Capacity, Member, Membership, SiteFacts
from grid.swim.messages import (
    Event,
    FactHeard,
    Lane,
    MemberChanged,
    MemberDown,
    MemberForgotten,
    MemberLeft,
    MemberSuspect,
    MemberTrusted,
    MemberUp,
    NameTaken,
    Refuted,
)
from grid.swim.tuning import MAX_INLINE

REFRESH_S: Final = 10.0
"""Interval for republishing unchanged state, so that peers see it as fresh."""
SOON_S: Final = 1.0
"""Minimum interval between metrics-only updates. Other changes are published at once."""
LARGE_SOON_S: Final = 5.0
"""Minimum interval between metrics-only updates that exceed a datagram, which every site must fetch."""
TAKEN_FOR_S: Final = 60.0
"""How long a site name conflict is reported after it was last detected."""

_BECOMES = {
    MemberUp: Membership.ALIVE,
    MemberTrusted: Membership.ALIVE,
    MemberSuspect: Membership.SUSPECT,
    MemberDown: Membership.DEAD,
    MemberLeft: Membership.LEFT,
}


@dataclass(slots=True)
class Listener:
    """Builds a network's members and capacities from SWIM events.

    refused: the number of invalid state payloads.
    taken: the address of a node that uses our site name, and when it was seen.
    """

    network: str
    heard: Heard = field(init=False)
    members: dict[str, Member] = field(default_factory=dict)
    refused: int = 0
    taken: tuple[str, float] | None = None
    _offered: dict[str, tuple[Capacity, ...]] = field(default_factory=dict)
    _all: tuple[Capacity, ...] | None = ()

    def __post_init__(self) -> None:
        self.heard = Heard(self.network)

    def hear(self, event: Event, age_s: float, now: float) -> bool:
        """Process an event and return whether to reconcile. *age_s* is the age of a received fact."""
        match event:
            case MemberUp() | MemberTrusted() | MemberSuspect() | MemberDown() | MemberLeft():
                return self._became(event.site, _BECOMES[type(event)], now)
            case FactHeard():
                return self._told(event, age_s, now)
            case MemberForgotten(site=site):
                self.heard.forget(site)
                self._offered.pop(site, None)
                self._all = None
                return self.members.pop(site, None) is not None
            case NameTaken(address=address):
                self.taken = (address, now)
                return True
            case MemberChanged() | Refuted():
                return False

    def taken_by(self, now: float) -> str:
        """Return the address of another live node with our site name, or ""."""
        return self.taken[0] if self.taken and now - self.taken[1] < TAKEN_FOR_S else ""

    def capacities(self) -> tuple[Capacity, ...]:
        """Return the capacities of sites that have not left. The tuple is reused until something changes."""
        if self._all is None:
            offered = sorted(self._offered.items())
            self._all = tuple(each for site, same in offered if not self._has_left(site) for each in same)
        return self._all

    def reported(self) -> Iterable[str]:
        """Return the sites whose provider list has arrived, even if it is empty."""
        return self._offered.keys()

    def certificate(self, site: str) -> bytes:
        return self.heard.certs.get(site, b"")

    def _has_left(self, site: str) -> bool:
        member = self.members.get(site)
        return member is not None and member.state is Membership.LEFT

    def _became(self, site: str, state: Membership, now: float) -> bool:
        before = self.members.get(site)
        if before is not None and before.state is state:
            return False
        self._all = None
        self.members[site] = Member(state, now, *self._place(site))
        return True

    def _place(self, site: str) -> tuple[str, SiteFacts]:
        said = self.heard.sites.get(site, SiteSaid())
        facts = SiteFacts(said.role, said.region, said.zone, said.sovereignty_zone, said.server_name)
        return self.heard.gateways.get(site, ""), facts

    def _told(self, fact: FactHeard, age_s: float, now: float) -> bool:
        changed = self.heard.hear(fact)
        if fact.lane is Lane.STATE:
            return self._offers(fact.origin, age_s, now) and changed
        if changed and (member := self.members.get(fact.origin)) is not None:
            address, facts = self._place(fact.origin)
            self.members[fact.origin] = replace(member, address=address, facts=facts)
        return changed

    def _offers(self, site: str, age_s: float, now: float) -> bool:
        """Decode a site's provider records. If any is invalid, keep the previous ones until they go stale."""
        try:
            found = tuple(self._records(site, age_s, now))
        except ToldRejected:
            self.refused += 1
            return False
        self._offered[site] = found
        self._all = None
        return True

    def _records(self, site: str, age_s: float, now: float) -> Iterator[Capacity]:
        live = sorted(self.heard.providers(site).items())
        for name, record in live[:MAX_RECORDS]:
            capacities = hear(record, self.network, site, age_s, now)
            if [each.provider for each in capacities] != [name]:
                raise ToldRejected("the record's provider name does not match its key")
            yield from capacities


@dataclass(frozen=True, slots=True)
class OwnPlace:
    """The metadata, gateway address (`host:port` or empty) and leaf certificate that this site gossips."""

    said: SiteSaid = field(default_factory=SiteSaid)
    gateway: str = ""
    certificate: bytes = b""

    def lanes(self) -> dict[Lane, bytes]:
        return {
            Lane.METADATA: write_metadata(self.said),
            Lane.GATEWAY: self.gateway.encode(),
            Lane.CERT: self.certificate,
        }


@dataclass(slots=True)
class Teller:
    """Tracks what the local site has published and decides when to publish again."""

    site: str
    _told: tuple[Capacity, ...] = ()
    _told_at: float = -math.inf
    _size: int = 0
    _records: dict[str, Lww[bytes | None]] = field(default_factory=dict)
    _said: dict[Lane, bytes] = field(default_factory=dict)

    def due(
        self, capacities: Iterable[Capacity], own: OwnPlace, revision: int, now: float
    ) -> Iterator[tuple[Lane, bytes]]:
        """Yield the payloads to publish now. *revision* is the state lane's next revision."""
        for lane, payload in own.lanes().items():
            if self._said.get(lane, b"") != payload:
                self._said[lane] = payload
                yield lane, payload
        capacities = tuple(capacities)
        if self._is_due(capacities, now):
            self._told, self._told_at = capacities, now
            yield Lane.STATE, self._state(capacities, revision, now)

    def _is_due(self, capacities: tuple[Capacity, ...], now: float) -> bool:
        since_s = now - self._told_at
        if since_s >= REFRESH_S:
            return True
        if capacities == self._told:
            return False
        soon_s = SOON_S if self._size <= MAX_INLINE else LARGE_SOON_S
        return since_s >= soon_s or list(map(_lasting, capacities)) != list(map(_lasting, self._told))

    def _state(self, capacities: tuple[Capacity, ...], revision: int, now: float) -> bytes:
        before, self._records = self._records, {}
        for each in capacities[:MAX_RECORDS]:
            record = tell([each], now)
            known = before.get(each.provider)
            same = known is not None and known.value == record
            self._records[each.provider] = known if known and same else Lww(record, revision, self.site)
        share: Share[bytes] = Share(self._records)
        payload = write_state(share, self.site)
        self._size = len(payload)
        return payload


def _lasting(capacity: Capacity) -> tuple[object, ...]:
    """Return the fields whose changes are published at once: everything except metric values."""
    return (
        capacity.provider,
        capacity.models,
        capacity.cluster,
        capacity.category,
        capacity.phase,
        capacity.access,
        capacity.drain,
        capacity.measured,
        capacity.reading is None,
        capacity.signals.cost_usd_per_1k,
    )
