"""A node's local view of the group, including SWIM's suspicion mechanism.

An update that overrides the stored one is applied, reported and queued for dissemination. An update that
would override this node's own is refuted with a higher incarnation. A suspect that does not refute before its
deadline is declared dead.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from math import inf
from zlib import crc32

from grid.swim.codec import MAX_COUNT, encode_update
from grid.swim.dissemination import Outbox, RetransmitLimit
from grid.swim.facts import FactStore, next_revision
from grid.swim.members import MembershipList, MemberState, MemberUpdate
from grid.swim.messages import (
    Event,
    Fact,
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
    Notify,
    Output,
    SuspicionRefuted,
)
from grid.swim.probe_order import ProbeOrder
from grid.swim.sampling import RandomSource
from grid.swim.tuning import Tuning, own_budget, retransmit_budget, suspicion_timeout

STRIKES = 2
"""How often another process with our site name must override our refutation before we report a conflict.

Once is not enough, because a late packet from a stopped process can do that.
"""


class MembershipView:
    """The members, facts and suspicions known to one node.

    me: this node's own Alive update.
    suspects: the suspicion deadline by site.
    out: outputs not yet returned to the transport.
    changed_at: when the view last changed.
    agreed_at: when a peer's digest last matched ours, if ever.
    revisions: this node's last revision on each lane.
    counts: event counters for metrics.
    young_until: the time until which this node records dead or departed members that it never knew. Before
        then, none of its own tombstones can have expired.
    """

    def __init__(
        self, me: MemberUpdate, rng: RandomSource, tuning: Tuning, revisions: Mapping[Lane, int]
    ) -> None:
        self.tuning = tuning
        self.table = MembershipList(tuning.max_members)
        self.probe_order = ProbeOrder(rng)
        self.facts = FactStore(tuning.max_members * len(Lane))
        self.outbox = Outbox()
        self.suspects: dict[str, float] = {}
        self.out: list[Output] = []
        self.counts: Counter[str] = Counter()
        self.changed_at = 0.0
        self.agreed_at: float | None = None
        self.budget = RetransmitLimit(1)
        self.revisions = dict(revisions)
        self.young_until = inf
        self._bids: dict[int, tuple[int, int]] = {}
        self._silent_until = 0.0
        self.me = me
        self.encoded_me = encode_update(me)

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

    def update_to_refute(self, update: MemberUpdate) -> bytes | None:
        """Return this node's encoded record of a member if that member must refute it, or else None.

        *update* is what the member has just said about itself. It must refute the record if the record takes
        precedence, and shows it as suspect, dead, departed, or as another process with the same name.
        """
        member = self.table.get(update.site)
        if member is None or member.update is update or not member.update.overrides(update):
            return None
        of_another = member.update.instance != update.instance
        return member.encoded if of_another or member.state is not MemberState.ALIVE else None

    # Updates about other members

    def apply(self, update: MemberUpdate, now: float) -> None:
        if update.site == self.me.site:
            self._refute(update, now)
            return
        member = self.table.members.get(update.site)
        if member is None:
            if not update.state.is_gone:
                self._add(update, now)
            elif now < self.young_until and not self.table.is_full:
                self._add_tombstone(update, now)
        elif member.update is not update and update.overrides(member.update):
            self._replace(member.update, update, now)

    def apply_from_push_pull(self, update: MemberUpdate, now: float) -> None:
        """Apply a membership update from a peer's full state exchange (push/pull).

        If it says Dead about a member that is live here, or about this node, it counts only as Suspect, as in
        memberlist. After a partition each side considers the other dead, and those members need time to
        refute.
        """
        member = self.table.members.get(update.site)
        lives_here = member is not None and not member.state.is_gone
        doubted = update.state is MemberState.DEAD and (lives_here or update.site == self.me.site)
        self.apply(update.as_state(MemberState.SUSPECT) if doubted else update, now)

    def suspect(self, site: str, now: float) -> None:
        """Mark a live member as suspect after a failed probe."""
        member = self.table.get(site)
        if member is not None and member.state is MemberState.ALIVE:
            self.apply(member.update.as_state(MemberState.SUSPECT), now)

    def end_suspicions(self, now: float) -> None:
        for site in [site for site, until in self.suspects.items() if until <= now]:
            member = self.table.get(site)
            self.suspects.pop(site)
            if member is not None and member.state is MemberState.SUSPECT:
                self.apply(member.update.as_state(MemberState.DEAD), now)

    def extend_suspicions(self, late_s: float) -> None:
        """Extend all suspicion deadlines after a local pause, during which no refutation could arrive."""
        for site in self.suspects:
            self.suspects[site] += late_s

    def reap(self, now: float) -> None:
        """Forget the members that have been dead or departed for `tombstone_ttl_s`, and what they gossiped.

        Gossiped values of that age from sites that are not members are dropped too.
        """
        ttl_s = self.tuning.tombstone_ttl_s
        while (oldest := self.table.oldest_gone(before=now - ttl_s)) is not None:
            self._forget(oldest)
        known = {self.me.site: None, **dict.fromkeys(self.table.members)}
        for origin in self.facts.orphaned_origins(known, now - ttl_s):
            self._forget_facts(origin)

    def _add(self, update: MemberUpdate, now: float) -> None:
        """Add a newly seen member to the membership list, and report it.

        If the list is full, the oldest dead or departed member makes room. If there is none, the new member
        is ignored.
        """
        if self.table.is_full:
            oldest = self.table.oldest_gone()
            if oldest is None:
                self.counts["table_full"] += 1
                return
            self._forget(oldest)
        self.table.put(update, encode_update(update), now)
        self.notify(MemberUp(update.site, update.address))
        if update.state is MemberState.SUSPECT:
            self.notify(MemberSuspect(update.site))
        self._after_update(update, is_new=True, now=now)

    def _add_tombstone(self, update: MemberUpdate, now: float) -> None:
        """Record a member that failed or left before this node started, since statuses may still show it.

        Only a recently started node does this, or two nodes would keep restoring each other's expired
        tombstones.
        """
        self.table.put(update, encode_update(update), now)
        self.notify(MemberDown(update.site) if update.state is MemberState.DEAD else MemberLeft(update.site))
        self._after_update(update, is_new=True, now=now)

    def _replace(self, old: MemberUpdate, new: MemberUpdate, now: float) -> None:
        self.table.put(new, encode_update(new), now)
        for event in transition(old, new):
            self.notify(event)
        self._after_update(new, is_new=old.state.is_gone, now=now)

    def _after_update(self, update: MemberUpdate, *, is_new: bool, now: float) -> None:
        if is_new and not update.state.is_gone:
            self.probe_order.add(update.site)
        size, tuning = self.size, self.tuning
        self.budget = RetransmitLimit(retransmit_budget(size, tuning), self.me.site, own_budget(size, tuning))
        self.suspects.pop(update.site, None)
        if update.state is MemberState.SUSPECT:
            self.suspects[update.site] = now + suspicion_timeout(self.size, self.tuning)
            self.counts["suspicions"] += 1
        self._broadcast(update.site, encode_update(update), now)

    def _broadcast(self, site: str, encoded: bytes, now: float) -> None:
        self.outbox.updates.put(site, len(encoded))
        self.changed_at = now

    def _forget(self, site: str) -> None:
        self.table.forget(site)
        self._forget_facts(site)
        self.notify(MemberForgotten(site))

    def _forget_facts(self, origin: str) -> None:
        self.outbox.forget(origin)
        self.facts.forget(origin)

    # Updates about this node

    def _refute(self, update: MemberUpdate, now: float) -> None:
        if (
            self.me.state is MemberState.LEFT
            or not update.overrides(self.me)
            or update.incarnation >= MAX_COUNT
        ):
            return
        # Yield the name only to a live instance. If that one fails, take the name back.
        if update.instance != self.me.instance and update.state is MemberState.ALIVE:
            self.counts["name_conflict_updates"] += 1
            if not self._may_refute_instance(update, now):
                return
        self.set_local_state(self.me.address, update.incarnation + 1, now)
        self.counts["refutations"] += 1
        self.notify(SuspicionRefuted(self.me.incarnation))

    def _may_refute_instance(self, update: MemberUpdate, now: float) -> bool:
        """Return whether to refute a membership update from another process that uses our site name.

        Two live processes would refute each other forever. After repeated rounds, this reports a name
        conflict and returns False for one suspicion timeout.
        """
        if now < self._silent_until:
            return False
        bid, strikes = self._bids.get(update.instance, (update.incarnation, 0))
        strikes += update.incarnation > bid
        if len(self._bids) > STRIKES * 8:
            self._bids.clear()
        self._bids[update.instance] = update.incarnation + 1, strikes
        if strikes < STRIKES:
            return True
        self._silent_until = now + suspicion_timeout(self.size, self.tuning)
        self.counts["name_taken"] += 1
        self.notify(NameConflict(update.address))
        return False

    def set_local_state(
        self, address: str, incarnation: int, now: float, state: MemberState = MemberState.ALIVE
    ) -> None:
        """Set and broadcast this node's own state. Raises EncodeError for an invalid address."""
        me = MemberUpdate(self.me.site, address, self.me.instance, incarnation, state)
        self.encoded_me = encode_update(me)
        self.me = me
        self._broadcast(me.site, self.encoded_me, now)

    # Facts

    def publish(self, lane: Lane, payload: bytes, revision: int, now: float) -> None:
        """Store this site's new value on the gossip channel *lane*, and queue it for sending.

        Raises EncodeError, changing nothing, if the payload is too large.
        """
        stored = self.facts.publish(lane, self.me.site, revision, payload, now)
        self.revisions[lane] = revision
        self._broadcast_fact(lane, self.me.site, len(stored.encode(now, whole=False)), now)

    def apply_fact(self, fact: Fact, holder: str, now: float) -> None:
        """Store a gossiped value (fact) if it is newer than the known one, report it, and pass it on.

        *holder* is the sender's address, for fetching a payload that was announced by digest. A value that
        this site itself published is not reported, and only restores its stored value or revision.
        """
        if fact.origin == self.me.site:
            self._apply_own_fact(fact, holder, now)
            return
        before = self.facts.get(fact.lane, fact.origin)
        old = before.digest if before else None
        stored = self.facts.apply(fact, holder, now)
        if stored is None:
            return
        self._broadcast_fact(fact.lane, fact.origin, len(stored.encode(now, whole=False)), now)
        self.notify(
            FactReceived(stored.lane, stored.origin, stored.revision, stored.payload, stored.digest != old)
        )

    def _apply_own_fact(self, fact: Fact, holder: str, now: float) -> None:
        """Handle a received fact that this site itself published, such as before a restart.

        Adopt it if we have none on its lane. If it is newer than ours, republish ours with a higher revision.
        """
        stored = self.facts.get(fact.lane, self.me.site)
        self.revisions[fact.lane] = max(self.revisions.get(fact.lane, 0), fact.revision)
        if stored is None:
            self.facts.apply(fact, holder, now)
        elif (fact.revision, fact.digest) > (stored.revision, stored.digest):
            self.publish(fact.lane, stored.payload, next_revision(fact.revision), now)

    def _broadcast_fact(self, lane: Lane, origin: str, size: int, now: float) -> None:
        self.outbox.lanes[lane].put(origin, size)
        self.changed_at = now


def transition(old: MemberUpdate, new: MemberUpdate) -> Iterator[Event]:
    """Yield the membership events caused by replacing *old* with *new*."""
    if new.state.is_gone:
        if old.state is not new.state:
            yield MemberDown(new.site) if new.state is MemberState.DEAD else MemberLeft(new.site)
        return
    if old.state.is_gone:
        yield MemberUp(new.site, new.address)
    elif (old.address, old.instance) != (new.address, new.instance):
        yield MemberChanged(new.site, new.address)
    if new.state is MemberState.SUSPECT and old.state is not MemberState.SUSPECT:
        yield MemberSuspect(new.site)
    elif new.state is MemberState.ALIVE and old.state is MemberState.SUSPECT:
        yield MemberAlive(new.site)
