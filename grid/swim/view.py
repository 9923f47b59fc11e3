"""A node's local view of the group, including SWIM's suspicion mechanism.

An update that overrides the stored one is applied, reported and queued for dissemination. An update that
would override this node's own is refuted with a higher incarnation. A suspect that does not refute before its
deadline is declared dead.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from math import inf
from zlib import crc32

from grid.swim.broadcast import Budget, Outbox
from grid.swim.codec import MAX_COUNT, encode_claim
from grid.swim.draw import Chance
from grid.swim.facts import Facts, next_revision
from grid.swim.members import Claim, State, Table
from grid.swim.messages import (
    Event,
    Fact,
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
    Notify,
    Output,
    Refuted,
)
from grid.swim.ring import Ring
from grid.swim.tuning import Tuning, own_budget, retransmit_budget, suspicion_timeout

STRIKES = 2
"""Counter-refutations that prove a name conflict. A stopped process can cause one, by a late packet."""


class View:
    """The members, facts and suspicions known to one node.

    me: this node's own Alive update.
    suspects: the suspicion deadline by site.
    out: outputs not yet returned to the transport.
    changed_at: when the view last changed.
    agreed_at: when a peer's digest last matched ours, if ever.
    revisions: this node's last revision on each lane.
    counts: event counters for metrics.
    young_until: until then no tombstone can have expired, so those of unknown members are accepted.
    """

    def __init__(self, me: Claim, chance: Chance, tuning: Tuning, revisions: Mapping[Lane, int]) -> None:
        self.tuning = tuning
        self.table = Table(tuning.max_members)
        self.ring = Ring(chance)
        self.facts = Facts(tuning.max_members * len(Lane))
        self.outbox = Outbox()
        self.suspects: dict[str, float] = {}
        self.out: list[Output] = []
        self.counts: Counter[str] = Counter()
        self.changed_at = 0.0
        self.agreed_at: float | None = None
        self.budget = Budget(1)
        self.revisions = dict(revisions)
        self.young_until = inf
        self._bids: dict[int, tuple[int, int]] = {}
        self._silent_until = 0.0
        self.me = me
        self.encoded_me = encode_claim(me)

    @property
    def size(self) -> int:
        """The number of live members, including this node."""
        return len(self.table.living) + 1

    @property
    def digest(self) -> int:
        """A checksum of the live members and facts, for comparing views between nodes."""
        return self.table.digest ^ self.facts.digest ^ crc32(self.encoded_me)

    def notify(self, event: Event) -> None:
        self.out.append(Notify(event))

    def encoded(self, site: str) -> bytes | None:
        if site == self.me.site:
            return self.encoded_me
        member = self.table.get(site)
        return member.encoded if member else None

    def contradicts(self, claim: Claim) -> bytes | None:
        """Return the encoded update that a sender must refute: suspect, gone, or another instance."""
        member = self.table.get(claim.site)
        if member is None or member.claim is claim or not member.claim.beats(claim):
            return None
        of_another = member.claim.instance != claim.instance
        return member.encoded if of_another or member.state is not State.ALIVE else None

    # Updates about other members

    def hear(self, claim: Claim, now: float) -> None:
        if claim.site == self.me.site:
            self._hear_of_me(claim, now)
            return
        member = self.table.members.get(claim.site)
        if member is None:
            if not claim.state.is_gone:
                self._enter(claim, now)
            elif now < self.young_until and not self.table.is_full:
                self._entomb(claim, now)
        elif member.claim is not claim and claim.beats(member.claim):
            self._replace(member.claim, claim, now)

    def hear_softly(self, claim: Claim, now: float) -> None:
        """Apply an update from a push/pull, downgrading Dead to Suspect as memberlist does.

        After a partition each side considers the other dead, and those members need time to refute.
        """
        member = self.table.members.get(claim.site)
        lives_here = member is not None and not member.state.is_gone
        doubted = claim.state is State.DEAD and (lives_here or claim.site == self.me.site)
        self.hear(claim.as_state(State.SUSPECT) if doubted else claim, now)

    def suspect(self, site: str, now: float) -> None:
        """Mark a live member as suspect after a failed probe."""
        member = self.table.get(site)
        if member is not None and member.state is State.ALIVE:
            self.hear(member.claim.as_state(State.SUSPECT), now)

    def end_suspicions(self, now: float) -> None:
        for site in [site for site, until in self.suspects.items() if until <= now]:
            member = self.table.get(site)
            self.suspects.pop(site)
            if member is not None and member.state is State.SUSPECT:
                self.hear(member.claim.as_state(State.DEAD), now)

    def forgive(self, late_s: float) -> None:
        """Extend all suspicion deadlines after a local pause, during which no refutation could arrive."""
        for site in self.suspects:
            self.suspects[site] += late_s

    def bury(self, now: float) -> None:
        """Drop expired tombstones with their facts, and old facts from non-members."""
        ttl_s = self.tuning.tombstone_ttl_s
        while (oldest := self.table.oldest_gone(before=now - ttl_s)) is not None:
            self._forget(oldest)
        known = {self.me.site: None, **dict.fromkeys(self.table.members)}
        for origin in self.facts.strangers(known, now - ttl_s):
            self._forget_facts(origin)

    def _enter(self, claim: Claim, now: float) -> None:
        """Add a member, evicting the oldest tombstone if the list is full."""
        if self.table.is_full:
            oldest = self.table.oldest_gone()
            if oldest is None:
                self.counts["table_full"] += 1
                return
            self._forget(oldest)
        self.table.put(claim, encode_claim(claim), now)
        self.notify(MemberUp(claim.site, claim.address))
        if claim.state is State.SUSPECT:
            self.notify(MemberSuspect(claim.site))
        self._settle(claim, is_new=True, now=now)

    def _entomb(self, claim: Claim, now: float) -> None:
        """Record a member that failed or left before this node started, since statuses may still show it.

        Only young nodes do this, or two nodes would keep restoring each other's expired tombstones.
        """
        self.table.put(claim, encode_claim(claim), now)
        self.notify(MemberDown(claim.site) if claim.state is State.DEAD else MemberLeft(claim.site))
        self._settle(claim, is_new=True, now=now)

    def _replace(self, old: Claim, new: Claim, now: float) -> None:
        self.table.put(new, encode_claim(new), now)
        for event in transition(old, new):
            self.notify(event)
        self._settle(new, is_new=old.state.is_gone, now=now)

    def _settle(self, claim: Claim, *, is_new: bool, now: float) -> None:
        if is_new and not claim.state.is_gone:
            self.ring.add(claim.site)
        size, tuning = self.size, self.tuning
        self.budget = Budget(retransmit_budget(size, tuning), self.me.site, own_budget(size, tuning))
        self.suspects.pop(claim.site, None)
        if claim.state is State.SUSPECT:
            self.suspects[claim.site] = now + suspicion_timeout(self.size, self.tuning)
            self.counts["suspicions"] += 1
        self._tell(claim.site, encode_claim(claim), now)

    def _tell(self, site: str, encoded: bytes, now: float) -> None:
        self.outbox.claims.put(site, len(encoded))
        self.changed_at = now

    def _forget(self, site: str) -> None:
        self.table.forget(site)
        self._forget_facts(site)
        self.notify(MemberForgotten(site))

    def _forget_facts(self, origin: str) -> None:
        self.outbox.forget(origin)
        self.facts.forget(origin)

    # Updates about this node

    def _hear_of_me(self, claim: Claim, now: float) -> None:
        if self.me.state is State.LEFT or not claim.beats(self.me) or claim.incarnation >= MAX_COUNT:
            return
        if claim.instance != self.me.instance and not self._may_outbid(claim, now):
            return
        self.become(self.me.address, claim.incarnation + 1, now)
        self.counts["refutations"] += 1
        self.notify(Refuted(self.me.incarnation))

    def _may_outbid(self, claim: Claim, now: float) -> bool:
        """Decide whether to refute another instance with our name.

        Two live instances would refute each other forever, so report the conflict and pause for one suspicion
        timeout.
        """
        if now < self._silent_until:
            return False
        bid, strikes = self._bids.get(claim.instance, (claim.incarnation, 0))
        strikes += claim.incarnation > bid
        if len(self._bids) > STRIKES * 8:
            self._bids.clear()
        self._bids[claim.instance] = claim.incarnation + 1, strikes
        if strikes < STRIKES:
            return True
        self._silent_until = now + suspicion_timeout(self.size, self.tuning)
        self.counts["name_taken"] += 1
        self.notify(NameTaken(claim.address))
        return False

    def become(self, address: str, incarnation: int, now: float, state: State = State.ALIVE) -> None:
        """Set and broadcast this node's own state. Raises EncodeError for an invalid address."""
        me = Claim(self.me.site, address, self.me.instance, incarnation, state)
        self.encoded_me = encode_claim(me)
        self.me = me
        self._tell(me.site, self.encoded_me, now)

    # Facts

    def say(self, lane: Lane, payload: bytes, revision: int, now: float) -> None:
        """Store and broadcast a local fact. Raises EncodeError, changing nothing, if it is too large."""
        held = self.facts.say(lane, self.me.site, revision, payload, now)
        self.revisions[lane] = revision
        self._pass_on(lane, self.me.site, len(held.spoken(now, whole=False)), now)

    def hear_fact(self, fact: Fact, holder: str, now: float) -> None:
        """Apply a received fact. *holder* is the sender's address, for fetching a missing payload."""
        if fact.origin == self.me.site:
            self._hear_my_fact(fact, holder, now)
            return
        before = self.facts.get(fact.lane, fact.origin)
        old = before.digest if before else None
        held = self.facts.hear(fact, holder, now)
        if held is None:
            return
        self._pass_on(fact.lane, fact.origin, len(held.spoken(now, whole=False)), now)
        self.notify(FactHeard(held.lane, held.origin, held.revision, held.payload, held.digest != old))

    def _hear_my_fact(self, fact: Fact, holder: str, now: float) -> None:
        """Adopt a fact that this site published before a restart, or supersede it if we have our own."""
        held = self.facts.get(fact.lane, self.me.site)
        self.revisions[fact.lane] = max(self.revisions.get(fact.lane, 0), fact.revision)
        if held is None:
            self.facts.hear(fact, holder, now)
        elif (fact.revision, fact.digest) > (held.revision, held.digest):
            self.say(fact.lane, held.payload, next_revision(fact.revision), now)

    def _pass_on(self, lane: Lane, origin: str, size: int, now: float) -> None:
        self.outbox.lanes[lane].put(origin, size)
        self.changed_at = now


def transition(old: Claim, new: Claim) -> Iterator[Event]:
    """Yield the membership events caused by replacing *old* with *new*."""
    if new.state.is_gone:
        if old.state is not new.state:
            yield MemberDown(new.site) if new.state is State.DEAD else MemberLeft(new.site)
        return
    if old.state.is_gone:
        yield MemberUp(new.site, new.address)
    elif (old.address, old.instance) != (new.address, new.instance):
        yield MemberChanged(new.site, new.address)
    if new.state is State.SUSPECT and old.state is not State.SUSPECT:
        yield MemberSuspect(new.site)
    elif new.state is State.ALIVE and old.state is State.SUSPECT:
        yield MemberTrusted(new.site)
