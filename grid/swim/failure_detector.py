"""SWIM's failure detector (SWIM 2002, 3.1).

Each protocol period pings one member. After the timeout, k others get a ping-req for it. Without an ack by
the end of the period, the member becomes suspect.
"""

from dataclasses import dataclass

from grid.swim.messages import Message, MessageKind
from grid.swim.sampling import RandomSource, sample
from grid.swim.sender import MessageSender, OutgoingMessage
from grid.swim.tuning import MAX_RELAYS, Tuning, indirect_probes
from grid.swim.view import MembershipView
from praxis_frozen import Frozen

SEQ_MASK = 2**32 - 1


@dataclass(slots=True)
class PendingProbe:
    """The ping that this node sent to one member in the current protocol period.

    `ping_req_at` is when to ask other members to probe it indirectly, or None once that is done or
    unnecessary.
    """

    site: str
    address: str
    seq: int
    sent_at: float
    ping_req_at: float | None
    is_acked: bool = False


class IndirectProbe(Frozen):
    """A ping that this node sent to the site `about` on behalf of another member.

    `address` and `seq` are those of the requester, to which an ack is relayed if it arrives before `until`.
    """

    address: str
    seq: int
    about: str
    until: float


class FailureDetector:
    """Sends pings and ping-reqs and handles acks. `round` is the probe in progress, if any."""

    def __init__(
        self, view: MembershipView, sender: MessageSender, rng: RandomSource, tuning: Tuning
    ) -> None:
        self._view = view
        self._sender = sender
        self._rng = rng
        self.tuning = tuning
        self._seq = 0
        self._relays: dict[int, IndirectProbe] = {}
        self.round: PendingProbe | None = None

    def end_period(self, now: float) -> None:
        """End the protocol period, suspecting the target if no ack arrived."""
        if self.round is not None and not self.round.is_acked:
            self._view.counts["probes_failed"] += 1
            self._view.suspect(self.round.site, now)
        self.round = None

    def start_period(self, now: float) -> None:
        member = self._view.probe_order.next_target(self._view.table)
        if member is None:
            return
        seq = self._next_seq()
        self.round = PendingProbe(member.site, member.address, seq, now, now + self.tuning.probe_timeout_s)
        self._view.counts["probes"] += 1
        self._sender.to_member(MessageKind.PING, member, now, seq=seq)

    def send_ping_reqs(self, now: float) -> None:
        """Ask k members to probe the target indirectly, once the direct ping has timed out."""
        probe = self.round
        if probe is None or probe.ping_req_at is None or now < probe.ping_req_at:
            return
        probe.ping_req_at = None
        k = indirect_probes(self._view.size, self.tuning)
        others = [m for m in sample(self._rng, self._view.table.living, k + 1) if m.site != probe.site]
        for member in others[:k]:
            self._sender.to_member(
                MessageKind.PING_REQ, member, now, seq=probe.seq, about=probe.site, at=probe.address
            )

    def on_ping(self, message: Message, now: float) -> None:
        self._sender.answer(MessageKind.ACK, message.sender, now, seq=message.seq)

    def on_ping_req(self, message: Message, now: float) -> None:
        if not message.about or not message.at:
            return
        seq = self._next_seq()
        self._clear_relays(now)
        until = now + self.tuning.probe_interval_s
        self._relays[seq] = IndirectProbe(message.sender.address, message.seq, message.about, until)
        member = self._view.table.get(message.about)
        if member is not None and member.address == message.at:
            self._sender.to_member(MessageKind.PING, member, now, seq=seq)
        else:
            self._sender.send(OutgoingMessage(MessageKind.PING, message.at, seq, message.about), now)

    def on_ack(self, message: Message, now: float) -> bool:
        """Handle or relay an ack, and return whether it completes this node's own probe."""
        site = message.sender.site
        if probe := self._record_ack(message.seq, site):
            member = self._view.table.get(site)
            if member is not None:
                member.rtt_s = now - probe.sent_at
            return True
        relay = self._relays.get(message.seq)
        if relay is not None and relay.about == site:
            del self._relays[message.seq]
            if now < relay.until:
                self._sender.send(
                    OutgoingMessage(MessageKind.RELAYED_ACK, relay.address, relay.seq, site), now
                )
        return False

    def on_relayed_ack(self, message: Message) -> None:
        self._record_ack(message.seq, message.about)

    def _record_ack(self, seq: int, site: str) -> PendingProbe | None:
        probe = self.round
        if probe is None or probe.is_acked or seq != probe.seq or site != probe.site:
            return None
        probe.is_acked, probe.ping_req_at = True, None
        return probe

    def _clear_relays(self, now: float) -> None:
        """Drop expired indirect probes, and the oldest ones if there are too many."""
        for seq, relay in list(self._relays.items()):
            if now < relay.until and len(self._relays) < MAX_RELAYS:
                return
            del self._relays[seq]

    def _next_seq(self) -> int:
        self._seq = (self._seq + 1) & SEQ_MASK
        return self._seq
