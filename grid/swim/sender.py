"""Build outgoing SWIM messages, piggybacking as many updates as fit.

A message to a suspect or dead member starts with that update, so the member can refute it at once (Lifeguard
2018, Buddy System).
"""

from collections.abc import Iterable

from grid.swim.codec import SECTION_BYTES, head, sections
from grid.swim.facts import StoredFact
from grid.swim.members import Member, MemberState, MemberUpdate
from grid.swim.messages import Message, MessageKind, SendTo
from grid.swim.sampling import RandomSource, sample
from grid.swim.tuning import MAX_EXCHANGE, MAX_OFFER, MAX_TEXT
from grid.swim.view import MembershipView
from praxis_frozen import Frozen

WELCOME_MEMBERS = 64
"""How many random members a node considers for its reply to a join. No more fit in one datagram."""


class OutgoingMessage(Frozen):
    """The destination and header of a message. `first` is an encoded update to put before all others."""

    kind: MessageKind
    address: str
    seq: int = 0
    about: str = ""
    at: str = ""
    first: bytes | None = None


class MessageSender:
    """Builds a SWIM node's outgoing messages, and queues the datagrams for the transport to send."""

    __slots__ = ("_rng", "_view")

    def __init__(self, view: MembershipView, rng: RandomSource) -> None:
        self._view = view
        self._rng = rng

    def send(self, outgoing: OutgoingMessage, now: float) -> None:
        """Send a message, filling its spare space with pending updates."""
        view = self._view
        start = self._header(outgoing)
        if outgoing.first is None and view.outbox.is_empty:
            view.out.append(SendTo(outgoing.address, start))
            return
        updates, facts, _ = self._piggyback(outgoing, MAX_TEXT - len(start), now)
        view.out.append(SendTo(outgoing.address, start + sections(updates, facts)))

    def to_member(
        self, kind: MessageKind, member: Member, now: float, *, seq: int = 0, about: str = "", at: str = ""
    ) -> None:
        first = None if member.state is MemberState.ALIVE else member.encoded
        self.send(OutgoingMessage(kind, member.address, seq, about or member.site, at, first), now)

    def answer(self, kind: MessageKind, sender: MemberUpdate, now: float, *, seq: int = 0) -> None:
        """Reply to the sender's advertised address."""
        self.send(
            OutgoingMessage(
                kind, sender.address, seq, sender.site, first=self._view.update_to_refute(sender)
            ),
            now,
        )

    def welcome(self, sender: MemberUpdate, now: float) -> None:
        """Reply to a join request with a random sample of the live members.

        The sample is random so that a joining node learns different members from each seed.
        """
        view = self._view
        outgoing = OutgoingMessage(
            MessageKind.WELCOME, sender.address, 0, sender.site, first=view.update_to_refute(sender)
        )
        start = self._header(outgoing)
        updates, facts, room = self._piggyback(outgoing, MAX_TEXT - len(start), now)
        for member in sample(self._rng, view.table.living, WELCOME_MEMBERS):
            if len(member.encoded) <= room and member.encoded not in updates:
                updates.append(member.encoded)
                room -= len(member.encoded)
        view.out.append(SendTo(outgoing.address, start + sections(updates, facts)))

    def offer(self, now: float, *, whole: bool = False) -> bytes:
        """Build the request of a full state exchange (push/pull), with all members and this site's gossip.

        Other sites' gossiped values are sent as digests, and so are this site's large ones. With *whole*,
        those are sent in full if they fit, for peers that cannot connect to fetch them. The request always
        fits MAX_OFFER, which limits what a receiver reads before authentication.
        """
        site = self._view.me.site
        request = self._exchange(
            stored.encode(now, whole=whole) if stored.origin == site else stored.encode_digest(now)
            for stored in self._own_first()
        )
        return self.offer(now) if whole and len(request) > MAX_OFFER else request

    def reply(self, request: Message, now: float) -> bytes:
        """Build a push/pull response with all members and the facts that the requester lacks."""
        known = {(fact.lane, fact.origin): (fact.revision, fact.digest) for fact in request.facts}
        return self._exchange(
            stored.encode(now, whole=known.get(stored.key, (0, b""))[1] != stored.digest)
            for stored in self._own_first()
            if (stored.revision, stored.digest) > known.get(stored.key, (0, b""))
        )

    def _own_first(self) -> list[StoredFact]:
        return sorted(self._view.facts, key=lambda stored: stored.origin != self._view.me.site)

    def _exchange(self, encoded_facts: Iterable[bytes]) -> bytes:
        """Encode a push/pull message with all members and as many facts as fit."""
        view = self._view
        start = head(MessageKind.EXCHANGE, 0, view.digest, view.encoded_me)
        updates = [member.encoded for member in view.table]
        room = MAX_EXCHANGE - len(start) - 2 * SECTION_BYTES - sum(map(len, updates))
        facts: list[bytes] = []
        for each in encoded_facts:
            if len(each) <= room:
                facts.append(each)
                room -= len(each)
        return start + sections(updates, facts)

    def _header(self, outgoing: OutgoingMessage) -> bytes:
        view = self._view
        return head(outgoing.kind, outgoing.seq, view.digest, view.encoded_me, outgoing.about, outgoing.at)

    def _piggyback(
        self, outgoing: OutgoingMessage, room: int, now: float
    ) -> tuple[list[bytes], list[bytes], int]:
        """Take the pending gossip that fits in *room* bytes of an outgoing message.

        Returns the encoded membership updates, the encoded gossip values (facts), and the bytes left.
        """
        view = self._view
        updates = [outgoing.first] if outgoing.first else []
        room -= 2 * SECTION_BYTES + sum(map(len, updates))
        sites, keys = view.outbox.take(room, view.budget)
        updates += [encoded for site in sites if (encoded := view.encoded(site)) is not None]
        stored = [fact for key in keys if (fact := view.facts.get(*key)) is not None]
        facts = [fact.encode(now, whole=False) for fact in stored]
        for fact, encoded_facts in zip(stored, facts, strict=True):
            view.counts[f"{fact.lane.name.lower()}_bytes"] += len(encoded_facts)
        return (
            updates,
            facts,
            room - sum(map(len, updates[1 if outgoing.first else 0 :])) - sum(map(len, facts)),
        )
