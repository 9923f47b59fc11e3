"""Background repair: rejoin, heal partitions and synchronise state by push/pull.

no live members   contact seeds, dead members and persisted peers, with backoff
suspects          ping them each period, in case their refutation missed this node
dead members      occasionally contact one, or an unknown seed, to heal a partition
digest mismatch   push/pull periodically, and sooner once gossip is idle or a payload is missing
"""

from grid.swim.messages import Message, MessageKind, StartPushPull
from grid.swim.rejoin import RejoinSchedule
from grid.swim.sampling import RandomSource, jitter, sample
from grid.swim.sender import MessageSender, OutgoingMessage
from grid.swim.tuning import Tuning, dissemination_rounds, exchange_interval
from grid.swim.view import MembershipView

PEERS_SAVED_AT_ONCE = 4
"""How many random live members' addresses a node remembers in each reconnect interval, for rejoining.

That is a sample of a large grid, and soon all of a small one.
"""

SUSPECTS_AT_ONCE = 8
"""The most suspected members that a node pings in each protocol period.

If a whole region fails, other nodes cover the rest.
"""

PUSHES_AT_ONCE = 3
"""How many members a large payload is pushed to, which then pass it on.

It is more than one because some of them may be behind NAT too.
"""


class AntiEntropy:
    """Schedules join attempts, suspect pings and push/pull exchanges."""

    def __init__(
        self,
        view: MembershipView,
        sender: MessageSender,
        rng: RandomSource,
        tuning: Tuning,
        rejoin: RejoinSchedule,
    ) -> None:
        self._view = view
        self._sender = sender
        self._rng = rng
        self.tuning = tuning
        self.rejoin = rejoin
        self._reconnect_at = 0.0
        self._exchange_at = 0.0
        self._exchanged: dict[str, float] = {}
        self._cooldowns: dict[str, float] = {}

    def start(self, now: float) -> None:
        self._reconnect_at = now + jitter(self._rng, self.tuning.reconnect_interval_s)
        self._exchange_at = now + jitter(self._rng, self.tuning.exchange_interval_s)

    def every_round(self, now: float) -> None:
        self.join_if_isolated(now)
        self._ping_suspects(now)
        if now >= self._reconnect_at:
            self._reconnect_at = now + jitter(self._rng, self.tuning.reconnect_interval_s)
            self._view.reap(now)
            self._reconnect(now)
            for member in sample(self._rng, self._view.table.living, PEERS_SAVED_AT_ONCE):
                self.rejoin.remember(member.address)

    def _ping_suspects(self, now: float) -> None:
        """Send a direct ping to some of the suspected members, in case their refutation missed this node.

        Gossip misses a fraction e**-budget of the members. Without these pings, missed refutations cause two
        false deaths per 10**5 node-periods at 32 members and 5% loss.
        """
        for site in sample(self._rng, list(self._view.suspects), SUSPECTS_AT_ONCE):
            member = self._view.table.get(site)
            if member is not None:
                self._sender.to_member(MessageKind.PING, member, now)

    def join_if_isolated(self, now: float) -> None:
        """Send join requests to seeds and former peers, if no member is live and the backoff has passed."""
        if self._view.table.living:
            self.rejoin.reset()
            return
        dead = [member.address for member in self._view.table.dead()]
        for address in self.rejoin.burst(dead, self._view.me.address, now):
            self._sender.send(OutgoingMessage(MessageKind.JOIN, address), now)

    def fetch(self, now: float) -> None:
        """Start TCP exchanges to fetch the large gossip payloads that peers have announced by digest only.

        A short cooldown for each address lets one exchange fetch several payloads.
        """
        if not self._view.facts.fetches:
            return
        self._cooldowns = {a: until for a, until in self._cooldowns.items() if until > now}
        for address in self._view.facts.due_fetches(now, 2 * self.tuning.probe_interval_s, self._cooldowns):
            self._cooldowns[address] = now + 2 * self.tuning.gossip_interval_s
            self._make_exchange(address, now)

    @property
    def fetch_at(self) -> float | None:
        """The time of the next payload fetch, or None if none is pending."""
        facts = self._view.facts
        return facts.next_fetch(self._cooldowns) if facts.fetches else None

    def compare(self, message: Message, now: float) -> None:
        """Start a full state exchange (push/pull) with a message's sender if its digest differs from ours.

        While this node's view keeps changing, that happens only once per exchange interval. Exchanges with
        one address are also rate-limited.

        A node that has never synchronised does not wait for the interval. The reply to its join may have been
        lost, as happens while its Service has no endpoint yet, and a grid whose metrics keep changing never
        settles.
        """
        if message.digest == self._view.digest:
            self._view.agreed_at = now
            return
        settled_s = dissemination_rounds(self._view.size) * self.tuning.probe_interval_s
        has_settled = now - self._view.changed_at > settled_s
        has_synchronised = self._view.counts["merged"] > 0
        if now >= self._exchange_at or has_settled or not has_synchronised:
            self._view.counts["digest_mismatches"] += 1
            interval_s = exchange_interval(self._view.size, self.tuning)
            self._exchange_at = now + jitter(self._rng, interval_s)
            self.exchange(message.sender.address, now)

    def on_welcome(self, message: Message, now: float) -> None:
        """Handle a peer's answer to our join request: start a push/pull if its digest differs.

        A node that has never synchronised starts one even if the digests match, because digests omit
        tombstones.
        """
        if message.digest == self._view.digest:
            self._view.agreed_at = now
            if self._view.counts["merged"]:
                return
        self.exchange(message.sender.address, now)

    def exchange(self, address: str, now: float) -> None:
        """Start a full state exchange (push/pull) with *address*, unless there was one with it recently."""
        gap_s = self.tuning.exchange_gap_s
        if address in self._exchanged and now - self._exchanged[address] < gap_s:
            return
        self._make_exchange(address, now)

    def push(self, now: float) -> None:
        """Start a full state exchange (push/pull) with up to three random live members.

        One of them is a seed if any seed is live, since seeds accept connections.
        """
        living = [member.address for member in self._view.table.living]
        seeds = [address for address in living if address in self.rejoin.seeds]
        chosen = dict.fromkeys((*sample(self._rng, seeds, 1), *sample(self._rng, living, PUSHES_AT_ONCE)))
        for address in list(chosen)[:PUSHES_AT_ONCE]:
            self._make_exchange(address, now)

    def _make_exchange(self, address: str, now: float) -> None:
        self.record_exchange(address, now)
        self._view.counts["exchanges"] += 1
        self._view.out.append(StartPushPull(address))

    def record_exchange(self, address: str, now: float) -> None:
        """Record a push/pull started by either side, for rate limiting."""
        gap_s = self.tuning.exchange_gap_s
        self._exchanged = {a: at for a, at in self._exchanged.items() if now - at < gap_s}
        self._exchanged[address] = now

    def _reconnect(self, now: float) -> None:
        lost = dict.fromkeys((*(m.address for m in self._view.table.dead()), *self.rejoin.seeds))
        if not lost:
            return
        known = {member.address for member in self._view.table.living} | {self._view.me.address}
        absent = [address for address in lost if address not in known]
        for address in sample(self._rng, absent, 1):
            self._sender.send(OutgoingMessage(MessageKind.JOIN, address), now)
