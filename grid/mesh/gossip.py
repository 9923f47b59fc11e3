"""Translate between one network's gossip and the operator's members and capacities. No I/O.

    SWIM events              -> GossipReceiver  -> members, capacities
    capacities, local site   -> GossipPublisher -> (lane, payload) when due

Timestamps are Unix seconds on the local clock. Other sites send only ages.
"""

import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, fields, replace
from operator import attrgetter
from typing import Final

from grid.crdt.lww import Lww
from grid.crdt.orset import OrSet
from grid.crdt.snapshot import Capability, Share
from grid.mesh.capabilities import restrict_to, update_capabilities
from grid.mesh.lanes import LaneStore, write_metadata, write_state
from grid.mesh.model import Membership, ProviderCapacity, SignatureResult, SiteMember, SiteMetadata
from grid.mesh.signed_state import UNPINNED, OriginVerifier, SignaturePolicy, sign_state
from grid.mesh.spend_codec import NO_SPEND, SpendGossip, read_spend, with_spend
from grid.mesh.state_codec import (
    MAX_RECORDS,
    MAX_STATE,
    InvalidProviderRecord,
    decode_capacities,
    encode_record,
    oversized_providers,
    split_provider,
    whole_provider,
)
from grid.seal.grant import Grant
from grid.seal.signature import SigningKey
from grid.swim.messages import (
    Event,
    FactReceived,
    Lane,
    MemberAlive,
    MemberChanged,
    MemberDown,
    MemberForgotten,
    MemberLeft,
    MemberSuspect,
    MemberUp,
    NameConflict,
    SuspicionRefuted,
)
from grid.swim.tuning import MAX_INLINE
from praxis_frozen import Frozen

REFRESH_S: Final = 10.0
"""The seconds after which unchanged state is published again, so that peers see it as fresh."""
MIN_PUBLISH_S: Final = 1.0
"""The fewest seconds between gossip updates in which only load metrics or spend have changed.

A change to a provider's models, health or routing settings is published at once.
"""
MIN_LARGE_PUBLISH_S: Final = 5.0
"""The fewest seconds between metrics-only gossip updates if the site's state exceeds one datagram.

The interval is longer because every other site must fetch such an update over TCP.
"""
NAME_CONFLICT_S: Final = 60.0
"""The seconds for which a site name conflict is reported after it was last detected."""

_UNTIMED = attrgetter(*{each.name for each in fields(ProviderCapacity)} - {"reading", "age_s", "at"})
_STATE_BY_EVENT = {
    MemberUp: Membership.ALIVE,
    MemberAlive: Membership.ALIVE,
    MemberSuspect: Membership.SUSPECT,
    MemberDown: Membership.DEAD,
    MemberLeft: Membership.LEFT,
}


@dataclass(slots=True)
class GossipReceiver:
    """Builds a network's member list and other sites' provider capacities from SWIM events.

    Attributes:
        refused: The number of invalid provider records received.
        taken: The address of another node that uses this site's name, and when that node was seen.
        policy: Returns the current signature policy for a site's name.
        spend: Each site's latest gossiped tenant spend.
    """

    network: str
    heard: LaneStore = field(init=False)
    members: dict[str, SiteMember] = field(default_factory=dict)
    refused: int = 0
    taken: tuple[str, float] | None = None
    grid_id: str = ""
    policy: Callable[[str], SignaturePolicy] = lambda _: UNPINNED
    spend: dict[str, SpendGossip] = field(default_factory=dict)
    _verifiers: dict[str, OriginVerifier] = field(default_factory=dict)
    _offered: dict[str, tuple[ProviderCapacity, ...]] = field(default_factory=dict)
    _all: tuple[ProviderCapacity, ...] | None = ()

    def __post_init__(self) -> None:
        self.heard = LaneStore(self.network)

    def handle(self, event: Event, age_s: float, now: float) -> bool:
        """Process a SWIM event, and return whether it calls for a reconcile.

        *age_s* is the age of the gossiped value that the event carries, if any.
        """
        match event:
            case MemberUp() | MemberAlive() | MemberSuspect() | MemberDown() | MemberLeft():
                return self._set_state(event.site, _STATE_BY_EVENT[type(event)], now)
            case FactReceived():
                return self._handle_fact(event, age_s, now)
            case MemberForgotten(site=site):
                self._forget_facts(site)
                self._verifiers.pop(site, None)
                return self.members.pop(site, None) is not None
            case NameConflict(address=address):
                self.taken = (address, now)
                return True
            case MemberChanged() | SuspicionRefuted():
                return False

    def verify(self, site: str, now: float) -> bool:
        """Check a site's gossiped values against its signature policy, and store the accepted ones.

        Returns whether anything changed.
        """
        if (verifier := self._verifiers.get(site)) is None:
            return False
        applied, result = verifier.accepted, verifier.result
        verifier.update(self.policy(site), now)
        changed = verifier.result is not result or bool(applied.keys() - verifier.accepted.keys())
        # The site's stored values are dropped and applied again, so that nothing remains that was accepted
        # under a weaker signature policy.
        if changed:
            self._forget_facts(site)
            applied = {}
        for lane, fact in verifier.accepted.items():
            if fact != applied.get(lane):
                if lane is Lane.STATE:
                    changed |= self._handle_state(fact, now - verifier.accepted_at, now)
                    changed |= self._update_spend(site, fact.payload)
                else:
                    changed |= self.heard.handle(fact)
        if changed and (member := self.members.get(site)) is not None:
            self.members[site] = SiteMember(member.state, member.since, *self._site_info(site))
        return changed

    def verify_all(self, now: float) -> None:
        for site in self._verifiers:
            self.verify(site, now)

    def taken_by(self, now: float) -> str:
        """Return the address of another node that used this site's name in the last 60 s, or ""."""
        return self.taken[0] if self.taken and now - self.taken[1] < NAME_CONFLICT_S else ""

    def capacities(self) -> tuple[ProviderCapacity, ...]:
        """Return the providers that other sites gossip, except those of sites that have left the network.

        The same tuple is returned until a site's membership or gossiped state is updated.
        """
        if self._all is None:
            offered = sorted(self._offered.items())
            self._all = tuple(each for site, same in offered if not self._has_left(site) for each in same)
        return self._all

    def reported_sites(self) -> Iterable[str]:
        """Return the sites whose provider list has arrived, even if it is empty."""
        return self._offered.keys()

    def certificate(self, site: str) -> bytes:
        return self.heard.certs.get(site, b"")

    def _has_left(self, site: str) -> bool:
        member = self.members.get(site)
        return member is not None and member.state is Membership.LEFT

    def _set_state(self, site: str, state: Membership, now: float) -> bool:
        before = self.members.get(site)
        if before is not None and before.state is state:
            return False
        self._all = None
        self.members[site] = SiteMember(state, now, *self._site_info(site))
        return True

    def _site_info(self, site: str) -> tuple[str, SiteMetadata, SignatureResult | None, Grant | None]:
        verifier = self._verifiers.get(site)
        signature = verifier.result if verifier else None
        grant = verifier.grant() if verifier else None
        return self.heard.gateways.get(site, ""), self.heard.sites.get(site, SiteMetadata()), signature, grant

    def _handle_fact(self, fact: FactReceived, age_s: float, now: float) -> bool:
        verifier = self._verifiers.setdefault(fact.origin, OriginVerifier(self.grid_id))
        verifier.received[fact.lane] = fact
        if fact.lane is Lane.STATE:
            verifier.received_at = now - age_s
        return self.verify(fact.origin, now)

    def _handle_state(self, fact: FactReceived, age_s: float, now: float) -> bool:
        """Store a site's gossiped state, and return whether it calls for a reconcile now.

        A state that only refreshes timestamps can wait for the next tick.
        """
        site = fact.origin
        before = self._offered.get(site)
        is_stored = self.heard.handle(fact)
        self._update_capacities(site, age_s, now)
        return is_stored and (
            before is None
            or any(each.age_s + now - each.at > each.fresh_for_s for each in before)
            or list(map(_without_times, before)) != list(map(_without_times, self._offered[site]))
        )

    def _forget_facts(self, site: str) -> None:
        self.heard.forget(site)
        self._offered.pop(site, None)
        self.spend.pop(site, None)
        self._all = None

    def _update_spend(self, site: str, state: bytes) -> bool:
        before = self.spend.get(site, NO_SPEND)
        if (spend := read_spend(state)) is None:
            return False
        self.spend[site] = spend
        return spend != before

    def _update_capacities(self, site: str, age_s: float, now: float) -> None:
        """Decode the provider records that *site* gossiped, and store them as that site's providers.

        A provider with an invalid record keeps its last valid one, which goes stale.
        """
        previous = {each.provider: each for each in self._offered.get(site, ())}
        announced = self.heard.snapshot.share(self.network, site).capabilities
        capacities: list[ProviderCapacity] = []
        for name, record in sorted(self.heard.providers(site).items())[:MAX_RECORDS]:
            try:
                decoded = decode_capacities(record, self.network, site, age_s, now)
            except InvalidProviderRecord:
                decoded = ()
            if [each.provider for each in decoded] != [name]:
                self.refused += 1
                decoded = (previous[name],) if name in previous else ()
            capacities += [restrict_to(each, announced) for each in decoded]
        self._offered[site], self._all = tuple(capacities), None


class LocalSiteInfo(Frozen):
    """The metadata, gateway address (`host:port` or empty) and leaf certificate that this site gossips."""

    said: SiteMetadata = field(default_factory=SiteMetadata)
    gateway: str = ""
    certificate: bytes = b""
    key: SigningKey | None = None

    def lanes(self) -> dict[Lane, bytes]:
        return {
            Lane.METADATA: write_metadata(self.said),
            Lane.GATEWAY: self.gateway.encode(),
            Lane.CERT: self.key.certificate if self.key else self.certificate,
        }


@dataclass(slots=True)
class GossipPublisher:
    """Tracks what the local site has gossiped, and decides when to publish again.

    Attributes:
        omitted: The providers that were wholly or partly left out of the last gossiped state, because of its
            size limit.
        spend: The tenant spend to gossip. Like a change of metrics, a change of spend is published at most
            once a second, or every five seconds for a large state.
    """

    site: str
    grid_id: str = ""
    omitted: frozenset[str] = frozenset()
    spend: SpendGossip = NO_SPEND
    _published_spend: SpendGossip = NO_SPEND
    _signed: tuple[LocalSiteInfo, int] | None = None
    _published: tuple[ProviderCapacity, ...] = ()
    _published_at: float = -math.inf
    _size: int = 0
    _records: dict[str, Lww[bytes | None]] = field(default_factory=dict)
    _capabilities: OrSet[Capability] = field(default_factory=OrSet)
    _payloads: dict[Lane, bytes] = field(default_factory=dict)

    def due(
        self, capacities: Iterable[ProviderCapacity], own: LocalSiteInfo, revision: int, now: float
    ) -> Iterator[tuple[Lane, bytes]]:
        """Yield each (lane, payload) that should be gossiped now, and record it as published.

        A lane is one kind of gossiped value. The metadata, gateway and certificate are due when they change,
        and the state also when it needs a refresh or a new signature. *revision* is the state's next
        revision.
        """
        for lane, payload in own.lanes().items():
            if self._payloads.get(lane, b"") != payload:
                self._payloads[lane] = payload
                yield lane, payload
        capacities = tuple(capacities)
        # A signature covers the other lanes and the revision, which the node may raise on its own.
        needs_signature = own.key is not None and self._signed != (own, revision - 1)
        if needs_signature or self._is_due(capacities, now):
            self._published, self._published_spend, self._published_at = capacities, self.spend, now
            payload = self._state(self._select(capacities, now), revision, now)
            if own.key is not None:
                lanes = own.lanes() | {Lane.STATE: payload}
                payload = sign_state(lanes, own.key, self.grid_id, self.site, revision)
            self._signed, self._size = (own, revision), len(payload)
            yield Lane.STATE, payload

    def _select(self, capacities: tuple[ProviderCapacity, ...], now: float) -> tuple[ProviderCapacity, ...]:
        parts = [part for each in capacities for part in split_provider(each)]
        oversized = oversized_providers(parts, now)
        self.omitted = frozenset(map(whole_provider, oversized))
        return tuple(each for each in parts if each.provider not in oversized)

    def _is_due(self, capacities: tuple[ProviderCapacity, ...], now: float) -> bool:
        since_s = now - self._published_at
        if since_s >= REFRESH_S:
            return True
        if capacities == self._published and self.spend == self._published_spend:
            return False
        interval_s = MIN_PUBLISH_S if self._size <= MAX_INLINE else MIN_LARGE_PUBLISH_S
        return since_s >= interval_s or list(map(_without_metrics, capacities)) != list(
            map(_without_metrics, self._published)
        )

    def _state(self, capacities: tuple[ProviderCapacity, ...], revision: int, now: float) -> bytes:
        before, self._records = self._records, {}
        for each in capacities:
            if (record := encode_record(each, now)) is None:
                continue
            known = before.get(each.provider)
            same = known is not None and known.value == record
            self._records[each.provider] = known if known and same else Lww(record, revision, self.site)
        routes = write_state(Share(self._records), self.site)
        # Routes come first, and peers keep the last spend as a lower bound.
        choices = self.spend, replace(self.spend, receipts={}), replace(self.spend, held={}, receipts={})
        spend = next((each for each in choices if len(with_spend(routes, each)) <= MAX_STATE), NO_SPEND)
        room = MAX_STATE - len(with_spend(routes, spend))
        published = [each for each in capacities if each.provider in self._records]
        self._capabilities = update_capabilities(self._capabilities, published, self.site, revision, room)
        share: Share[bytes] = Share(self._records, self._capabilities)
        return with_spend(write_state(share, self.site), spend)


def _without_times(capacity: ProviderCapacity) -> tuple[object, ...]:
    return _UNTIMED(capacity), capacity.reading is None


def _without_metrics(capacity: ProviderCapacity) -> tuple[object, ...]:
    """Return the fields of a provider whose change must be gossiped at once, such as models and health.

    Load metrics are left out, because their updates are rate-limited.
    """
    return (
        capacity.provider,
        capacity.models,
        capacity.tools,
        capacity.agents,
        capacity.weight,
        capacity.max_concurrency,
        capacity.cluster,
        capacity.category,
        capacity.phase,
        capacity.access,
        capacity.region,
        capacity.sovereignty_zone,
        capacity.drain,
        capacity.measured,
        capacity.reading is None,
        capacity.signals.cost_usd_per_1k,
    )
