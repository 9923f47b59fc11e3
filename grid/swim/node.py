"""A sans-I/O SWIM node.

Methods take input and the current time, and return outputs for the transport: datagrams, a timer, push/pull
requests and events. Time and randomness are injected, so runs are reproducible. A sender's name and reply
address come from its authenticated message, not from the packet's source.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from grid.swim.codec import MAX_COUNT, decode, decode_exchange
from grid.swim.draw import Chance, draw, shuffled
from grid.swim.facts import next_revision
from grid.swim.members import Claim, Member, State
from grid.swim.messages import Kind, Lane, Malformed, Message, Output, WakeAt
from grid.swim.probe import Prober
from grid.swim.rejoin import Callback
from grid.swim.speak import Speaker
from grid.swim.tuning import MAX_ADDRESSES, Tuning
from grid.swim.upkeep import Upkeep
from grid.swim.view import View

LEAVE_COPIES = 8
"""Minimum recipients of a leave. At 5% packet loss, all copies are lost once in 10**10 times."""


@dataclass(frozen=True, slots=True)
class Memory:
    """The counters and peer addresses, most useful first, that a node needs after a restart."""

    incarnation: int
    revisions: Mapping[Lane, int]
    peers: tuple[str, ...]


NOTHING = Memory(0, {}, ())


class SwimNode:
    """One site's SWIM node. `instance` is 32 random bits per process; `wake_at` is the requested timer.

    Raises EncodeError if the site name or address cannot be encoded.
    """

    def __init__(
        self, site: str, address: str, instance: int, chance: Chance, tuning: Tuning, memory: Memory = NOTHING
    ) -> None:
        me = Claim(site, address, instance, min(memory.incarnation + 1, MAX_COUNT))
        self.view = View(me, chance, tuning, memory.revisions)
        self.has_left = False
        self._tuning = tuning
        self._chance = chance
        self._speaker = Speaker(self.view, chance)
        self._prober = Prober(self.view, self._speaker, chance, tuning)
        callback = Callback(chance, tuning, memory.peers)
        self._upkeep = Upkeep(self.view, self._speaker, chance, tuning, callback)
        self._round_at: float | None = None
        self._gossip_at = 0.0
        self._deck: list[Member] = []
        self.wake_at: float | None = None

    # Called by the transport

    def join(self, seeds: Iterable[str], now: float) -> list[Output]:
        """Contact *seeds* until one responds. Without seeds, wait for peers to join."""
        self._enter(now)
        self._upkeep.callback.seeds = tuple(dict.fromkeys(seeds))[:MAX_ADDRESSES]
        self._upkeep.callback.reset()
        self._upkeep.call_out(now)
        return self._finish(now)

    def receive(self, text: bytes, now: float) -> list[Output]:
        """Process a decrypted datagram. Malformed ones are counted and ignored."""
        if self.has_left:
            return []
        self._enter(now)
        message = decode(text)
        if isinstance(message, Malformed):
            self.view.counts[message] += 1
        else:
            self._hear(message, now)
        return self._finish(now)

    def tick(self, now: float) -> list[Output]:
        """Run the timers that are due. Safe to call at any time."""
        if self.has_left:
            return []
        round_at = self._enter(now)
        self.view.end_suspicions(now)
        if now >= round_at:
            self._round_at = now + self._tuning.probe_interval_s
            self._prober.judge(now)
            self._upkeep.every_round(now)
            self._prober.begin(now)
        else:
            self._prober.ask_others(now)
        self._upkeep.fetch(now)
        self.wake_at = None  # always request a new timer, even if this one fired early
        return self._finish(now)

    def leave(self, now: float) -> list[Output]:
        """Announce a voluntary leave. Later calls produce no output."""
        if self.has_left:
            return []
        me = self.view.me
        self.view.become(me.address, me.incarnation, now, State.LEFT)
        for member in draw(self._chance, self.view.table.living, max(LEAVE_COPIES, self.view.budget.each)):
            self._speaker.to_member(Kind.GOSSIP, member, now)
        self.has_left = True
        return self._take()

    def retune(self, tuning: Tuning) -> None:
        """Use new protocol parameters from the next period. Running timers are unaffected."""
        self._tuning = tuning
        self.view.tuning = self._prober.tuning = self._upkeep.tuning = self._upkeep.callback.tuning = tuning

    def readvertise(self, address: str, now: float) -> list[Output]:
        """Change the advertised address. Raises EncodeError if it cannot be encoded."""
        if address == self.view.me.address or self.has_left:
            return []
        self.view.become(address, min(self.view.me.incarnation + 1, MAX_COUNT), now)
        return self._finish(now)

    def publish(self, lane: Lane, payload: bytes, now: float) -> list[Output]:
        """Gossip a payload immediately. Republishing the same payload resets its age.

        Raises EncodeError, changing nothing, if the payload is too large.
        """
        if self.has_left:
            return []
        self._enter(now)
        self.view.say(lane, payload, next_revision(self.view.revisions.get(lane, 0)), now)
        return self._finish(now)

    def offer(self, now: float) -> bytes:
        """Build a push/pull request from the members and fact digests."""
        return self._speaker.offer(now)

    def answer(self, text: bytes, now: float) -> tuple[bytes, list[Output]]:
        """Merge a push/pull request, and return the response and the resulting outputs."""
        outputs, asked = self.merge(text, now), decode_exchange(text)
        if isinstance(asked, Malformed):
            return self._speaker.offer(now), outputs
        return self._speaker.reply(asked, now), outputs

    def merge(self, text: bytes, now: float) -> list[Output]:
        """Merge a peer's push/pull request or response."""
        if self.has_left:
            return []
        self._enter(now)
        message = decode_exchange(text)
        if isinstance(message, Malformed):
            self.view.counts[message] += 1
        elif message.sender.site != self.view.me.site:
            self._upkeep.exchanged(message.sender.address, now)
            self.view.counts["merged"] += 1
            self.view.hear(message.sender, now)
            for claim in message.claims:
                self.view.hear_softly(claim, now)
            self._hear_facts(message, now)
        return self._finish(now)

    def memory(self) -> Memory:
        """Return the checkpoint to persist, with live peers first."""
        living = [member.address for member in self.view.table.living]
        peers = tuple(dict.fromkeys((*living, *self._upkeep.callback.peers)))[:MAX_ADDRESSES]
        return Memory(self.view.me.incarnation, dict(self.view.revisions), peers)

    # Incoming messages

    def _hear(self, message: Message, now: float) -> None:
        view, sender = self.view, message.sender
        if sender.site == view.me.site:
            view.counts["own_name"] += 1
            view.hear(sender, now)
            return
        view.hear(sender, now)
        for claim in message.claims:
            view.hear(claim, now)
        if message.facts:
            self._hear_facts(message, now)
        if message.kind is Kind.PING and message.about != view.me.site:
            view.counts["misdirected"] += 1
            return
        self._answer(message, now)

    def _hear_facts(self, message: Message, now: float) -> None:
        for fact in message.facts:
            self.view.hear_fact(fact, message.sender.address, now)
        self._upkeep.fetch(now)

    def _answer(self, message: Message, now: float) -> None:
        """Handle a message by type, and inform a sender that we consider suspect or dead so it can refute."""
        kind = message.kind
        if kind is Kind.PING:
            self._prober.on_ping(message, now)
            return
        if kind is Kind.JOIN:
            self._speaker.welcome(message.sender, now)
            return
        if kind is Kind.ACK:
            if self._prober.on_ack(message, now):
                self._upkeep.compare(message, now)
        elif kind is Kind.PING_REQ:
            self._prober.on_ping_req(message, now)
        elif kind is Kind.RELAYED_ACK:
            self._prober.on_relayed_ack(message)
        elif kind is Kind.WELCOME:
            self._upkeep.meet(message, now)
        if self.view.contradicts(message.sender):
            self._speaker.answer(Kind.GOSSIP, message.sender, now)

    # Timers

    def _enter(self, now: float) -> float:
        """Return the start of the next protocol period. The first call picks a random phase."""
        if self._round_at is None:
            self._round_at = now + self._tuning.probe_interval_s * self._chance.random()
            self._upkeep.start(now)
            self.view.young_until = now + self._tuning.tombstone_ttl_s
            self.view.become(self.view.me.address, self.view.me.incarnation, now)
        elif self.wake_at is not None and now - self.wake_at > self._tuning.probe_interval_s:
            self._slept(now - self.wake_at, now)
        return self._round_at

    def _slept(self, late_s: float, now: float) -> None:
        """Recover from a local pause of more than one period, during which missed acks prove nothing.

        This follows Lifeguard 2018, Self-Awareness. Periods restart now, so queued messages do not each count
        as another pause.
        """
        self.view.counts["slept"] += 1
        self.view.forgive(late_s + self._tuning.probe_interval_s)
        self._prober.round = None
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
        for member in self._hand(self._tuning.gossip_fanout):
            if not view.outbox.is_empty:
                self._speaker.to_member(Kind.GOSSIP, member, now)

    def _hand(self, count: int) -> list[Member]:
        """Pick live members in shuffled round-robin order, so that all get an update before any gets it
        twice.
        """
        hand: dict[str, Member] = {}
        for _ in range(2):
            while self._deck and len(hand) < count:
                member = self._deck.pop()
                if not member.state.is_gone:
                    hand.setdefault(member.site, member)
            if len(hand) == count:
                break
            self._deck = shuffled(self._chance, self.view.table.living)
        return list(hand.values())

    def _due(self) -> float:
        view, asked = self.view, self._prober.round
        due = self._round_at or 0.0
        if asked is not None and asked.ask_at is not None and asked.ask_at < due:
            due = asked.ask_at
        if view.suspects:
            due = min(due, *view.suspects.values())
        fetch_at = self._upkeep.fetch_at
        if fetch_at is not None and fetch_at < due:
            due = fetch_at
        if self._gossip_at < due and view.table.living and not view.outbox.is_empty:
            due = self._gossip_at
        return due

    def _take(self) -> list[Output]:
        out, self.view.out = self.view.out, []
        return out
