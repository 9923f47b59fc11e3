"""A sans-I/O SWIM node.

Methods take input and the current time, and return outputs for the transport: datagrams, a timer, push/pull
requests and events. Time and randomness are injected, so runs are reproducible. A sender's name and reply
address come from its authenticated message, not from the packet's source.
"""

from collections.abc import Iterable, Mapping

from grid.swim.anti_entropy import AntiEntropy
from grid.swim.codec import MAX_COUNT, decode, decode_exchange
from grid.swim.facts import next_revision
from grid.swim.failure_detector import FailureDetector
from grid.swim.members import Member, MemberState, MemberUpdate
from grid.swim.messages import DecodeFailure, Lane, Message, MessageKind, Output, WakeAt
from grid.swim.rejoin import RejoinSchedule
from grid.swim.sampling import RandomSource, sample, shuffled
from grid.swim.sender import MessageSender
from grid.swim.tuning import MAX_ADDRESSES, Tuning, fanout
from grid.swim.view import MembershipView
from praxis_frozen import Frozen

LEAVE_COPIES = 8
"""The fewest members to which a leaving node announces its departure, if it knows that many.

At 5% packet loss, all copies are lost once in 10**10 times.
"""


class NodeCheckpoint(Frozen):
    """The state that a SWIM node saves for a restart: its incarnation, gossip revisions and known peers.

    `peers` has the addresses of live members first.
    """

    incarnation: int
    revisions: Mapping[Lane, int]
    peers: tuple[str, ...]


EMPTY_CHECKPOINT = NodeCheckpoint(0, {}, ())


class SwimNode:
    """One site's SWIM node. `instance` is 32 random bits per process; `wake_at` is the requested timer.

    Raises EncodeError if the site name or address cannot be encoded.
    """

    def __init__(
        self,
        site: str,
        address: str,
        instance: int,
        chance: RandomSource,
        tuning: Tuning,
        memory: NodeCheckpoint = EMPTY_CHECKPOINT,
    ) -> None:
        me = MemberUpdate(site, address, instance, min(memory.incarnation + 1, MAX_COUNT))
        self.view = MembershipView(me, chance, tuning, memory.revisions)
        self.has_left = False
        self._tuning = tuning
        self._rng = chance
        self._sender = MessageSender(self.view, chance)
        self._detector = FailureDetector(self.view, self._sender, chance, tuning)
        rejoin = RejoinSchedule(chance, tuning, memory.peers)
        self._anti_entropy = AntiEntropy(self.view, self._sender, chance, tuning, rejoin)
        self._round_at: float | None = None
        self._gossip_at = 0.0
        self._gossip_order: list[Member] = []
        self.wake_at: float | None = None

    # Called by the transport

    def join(self, seeds: Iterable[str], now: float) -> list[Output]:
        """Set the seed addresses, and start contacting them if this node has no live members.

        Attempts repeat with backoff, and also go to previously known peers. With neither seeds nor peers, the
        node waits for others to join it.
        """
        self._advance_clock(now)
        self._anti_entropy.rejoin.seeds = tuple(dict.fromkeys(seeds))[:MAX_ADDRESSES]
        self._anti_entropy.rejoin.reset()
        self._anti_entropy.join_if_isolated(now)
        return self._finish(now)

    def receive(self, text: bytes, now: float) -> list[Output]:
        """Process a decrypted datagram. Malformed ones are counted and ignored."""
        if self.has_left:
            return []
        self._advance_clock(now)
        message = decode(text)
        if isinstance(message, DecodeFailure):
            self.view.counts[message] += 1
        else:
            self._handle(message, now)
        return self._finish(now)

    def tick(self, now: float) -> list[Output]:
        """Run the timers that are due. Safe to call at any time."""
        if self.has_left:
            return []
        round_at = self._advance_clock(now)
        self.view.end_suspicions(now)
        if now >= round_at:
            self._round_at = now + self._tuning.probe_interval_s
            self._detector.end_period(now)
            self._anti_entropy.every_round(now)
            self._detector.start_period(now)
        else:
            self._detector.send_ping_reqs(now)
        self._anti_entropy.fetch(now)
        self.wake_at = None  # always request a new timer, even if this one fired early
        return self._finish(now)

    def leave(self, now: float) -> list[Output]:
        """Announce to some members that this site leaves. The node then ignores messages and timers."""
        if self.has_left:
            return []
        me = self.view.me
        self.view.set_local_state(me.address, me.incarnation, now, MemberState.LEFT)
        for member in sample(self._rng, self.view.table.living, max(LEAVE_COPIES, self.view.budget.each)):
            self._sender.to_member(MessageKind.GOSSIP, member, now)
        self.has_left = True
        return self._take()

    def retune(self, tuning: Tuning) -> None:
        """Switch to new protocol parameters. Timers that are already running keep their deadlines."""
        self._tuning = tuning
        self.view.tuning = self._detector.tuning = self._anti_entropy.tuning = (
            self._anti_entropy.rejoin.tuning
        ) = tuning

    def readvertise(self, address: str, now: float) -> list[Output]:
        """Change the advertised address. Raises EncodeError if it cannot be encoded."""
        if address == self.view.me.address or self.has_left:
            return []
        self.view.set_local_state(address, min(self.view.me.incarnation + 1, MAX_COUNT), now)
        return self._finish(now)

    def publish(self, lane: Lane, payload: bytes, now: float) -> list[Output]:
        """Gossip *payload* as this site's new value on the channel *lane*, in the next gossip round.

        Republishing the same payload resets its age. Raises EncodeError, changing nothing, if the payload is
        too large.
        """
        if self.has_left:
            return []
        self._advance_clock(now)
        self.view.publish(lane, payload, next_revision(self.view.revisions.get(lane, 0)), now)
        return self._finish(now)

    def push(self, now: float) -> list[Output]:
        """Start a push/pull with a few members, to send them large payloads that they cannot fetch."""
        if self.has_left:
            return []
        self._anti_entropy.push(now)
        return self._take()

    def offer(self, now: float, *, whole: bool = False) -> bytes:
        """Build a push/pull request with all members, this site's facts, and digests of other sites' facts.

        This site's large facts are sent as digests too, unless *whole* is set and the request then still fits
        MAX_OFFER.
        """
        return self._sender.offer(now, whole=whole)

    def answer(self, text: bytes, now: float) -> tuple[bytes, list[Output]]:
        """Merge a peer's request for a full state exchange (push/pull), and return the response to send.

        The second result has the I/O requests and events for the transport.
        """
        outputs, request = self.merge(text, now), decode_exchange(text)
        if isinstance(request, DecodeFailure):
            return self._sender.offer(now), outputs
        return self._sender.reply(request, now), outputs

    def merge(self, text: bytes, now: float) -> list[Output]:
        """Merge the members and gossiped values in a peer's full state exchange (push/pull) message.

        The message may be a request or a response. A malformed one is counted and ignored.
        """
        if self.has_left:
            return []
        self._advance_clock(now)
        message = decode_exchange(text)
        if isinstance(message, DecodeFailure):
            self.view.counts[message] += 1
        elif message.sender.site != self.view.me.site:
            self._anti_entropy.record_exchange(message.sender.address, now)
            self.view.counts["merged"] += 1
            self.view.apply(message.sender, now)
            for update in message.updates:
                self.view.apply_from_push_pull(update, now)
            self._apply_facts(message, now)
        return self._finish(now)

    def memory(self) -> NodeCheckpoint:
        """Return the counters and peer addresses to save for a restart, with live members first."""
        living = [member.address for member in self.view.table.living]
        peers = tuple(dict.fromkeys((*living, *self._anti_entropy.rejoin.peers)))[:MAX_ADDRESSES]
        return NodeCheckpoint(self.view.me.incarnation, dict(self.view.revisions), peers)

    # Incoming messages

    def _handle(self, message: Message, now: float) -> None:
        view, sender = self.view, message.sender
        if sender.site == view.me.site:
            view.counts["own_name"] += 1
            view.apply(sender, now)
            return
        view.apply(sender, now)
        for update in message.updates:
            view.apply(update, now)
        if message.facts:
            self._apply_facts(message, now)
        # A ping for another site can arrive here, for example after this node took over that site's address.
        # It gets no ack, because it was not meant for this node.
        if message.kind is MessageKind.PING and message.about != view.me.site:
            view.counts["misdirected"] += 1
            return
        self._dispatch(message, now)

    def _apply_facts(self, message: Message, now: float) -> None:
        for fact in message.facts:
            self.view.apply_fact(fact, message.sender.address, now)
        self._anti_entropy.fetch(now)

    def _dispatch(self, message: Message, now: float) -> None:
        """Handle a message by type, and inform a sender that we consider suspect or dead so it can refute."""
        kind = message.kind
        if kind is MessageKind.PING:
            self._detector.on_ping(message, now)
            return
        if kind is MessageKind.JOIN:
            self._sender.welcome(message.sender, now)
            return
        if kind is MessageKind.ACK:
            if self._detector.on_ack(message, now):
                self._anti_entropy.compare(message, now)
        elif kind is MessageKind.PING_REQ:
            self._detector.on_ping_req(message, now)
        elif kind is MessageKind.RELAYED_ACK:
            self._detector.on_relayed_ack(message)
        elif kind is MessageKind.WELCOME:
            self._anti_entropy.on_welcome(message, now)
        if self.view.update_to_refute(message.sender):
            self._sender.answer(MessageKind.GOSSIP, message.sender, now)

    # Timers

    def _advance_clock(self, now: float) -> float:
        """Start the timers on the first call, detect pauses, and return when the next period starts.

        The first period starts at a random offset.
        """
        if self._round_at is None:
            self._round_at = now + self._tuning.probe_interval_s * self._rng.random()
            self._anti_entropy.start(now)
            self.view.young_until = now + self._tuning.tombstone_ttl_s
            self.view.set_local_state(self.view.me.address, self.view.me.incarnation, now)
        elif self.wake_at is not None and now - self.wake_at > self._tuning.probe_interval_s:
            self._recover_from_pause(now - self.wake_at, now)
        return self._round_at

    def _recover_from_pause(self, late_s: float, now: float) -> None:
        """Recover from a local pause of more than one period, during which missed acks prove nothing.

        This follows Lifeguard 2018, Self-Awareness. Periods restart now, so queued messages do not each count
        as another pause.
        """
        self.view.counts["slept"] += 1
        self.view.extend_suspicions(late_s + self._tuning.probe_interval_s)
        self._detector.round = None
        self._round_at = now
        self.wake_at = None

    def _finish(self, now: float) -> list[Output]:
        self._gossip(now)
        due = self._due()
        if due != self.wake_at:
            self.wake_at = due
            self.view.out.append(WakeAt(due))
        return self._take()

    def _gossip(self, now: float) -> None:
        """Send pending updates to random members, at most once per gossip interval."""
        view = self.view
        if now < self._gossip_at or view.outbox.is_empty or not view.table.living:
            return
        self._gossip_at = now + self._tuning.gossip_interval_s
        for member in self._gossip_targets(fanout(view.outbox.lanes[Lane.STATE].size, self._tuning)):
            if not view.outbox.is_empty:
                self._sender.to_member(MessageKind.GOSSIP, member, now)

    def _gossip_targets(self, count: int) -> list[Member]:
        """Pick up to *count* live members for the next gossip round.

        They are taken in shuffled round-robin order, so that gossip spreads evenly over the members.
        """
        targets: dict[str, Member] = {}
        for _ in range(2):
            while self._gossip_order and len(targets) < count:
                member = self._gossip_order.pop()
                if not member.state.is_gone:
                    targets.setdefault(member.site, member)
            if len(targets) == count:
                break
            self._gossip_order = shuffled(self._rng, self.view.table.living)
        return list(targets.values())

    def _due(self) -> float:
        view, request = self.view, self._detector.round
        due = self._round_at or 0.0
        if request is not None and request.ping_req_at is not None and request.ping_req_at < due:
            due = request.ping_req_at
        if view.suspects:
            due = min(due, *view.suspects.values())
        fetch_at = self._anti_entropy.fetch_at
        if fetch_at is not None and fetch_at < due:
            due = fetch_at
        if self._gossip_at < due and view.table.living and not view.outbox.is_empty:
            due = self._gossip_at
        return due

    def _take(self) -> list[Output]:
        out, self.view.out = self.view.out, []
        return out
