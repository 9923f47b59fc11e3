"""Build outgoing SWIM messages, piggybacking as many updates as fit.

A message to a suspect or dead member starts with that update, so the member can refute it at once (Lifeguard
2018, Buddy System).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from grid.swim.codec import SECTION_BYTES, head, sections
from grid.swim.draw import Chance, draw
from grid.swim.facts import Held
from grid.swim.members import Claim, Member, State
from grid.swim.messages import Kind, Message, SendTo
from grid.swim.tuning import MAX_EXCHANGE, MAX_TEXT
from grid.swim.view import View

WELCOME_MEMBERS = 64
"""An upper bound on the members that fit in one datagram."""


@dataclass(frozen=True, slots=True)
class Saying:
    """The destination and header of a message. `first` is an encoded update to put before all others."""

    kind: Kind
    address: str
    seq: int = 0
    about: str = ""
    at: str = ""
    first: bytes | None = None


class Speaker:
    """Appends outgoing datagrams to the node's outputs."""

    __slots__ = ("_chance", "_view")

    def __init__(self, view: View, chance: Chance) -> None:
        self._view = view
        self._chance = chance

    def say(self, saying: Saying, now: float) -> None:
        """Send a message, filling its spare space with pending updates."""
        view = self._view
        start = self._start(saying)
        if saying.first is None and view.outbox.is_empty:
            view.out.append(SendTo(saying.address, start))
            return
        claims, facts, _ = self._news(saying, MAX_TEXT - len(start), now)
        view.out.append(SendTo(saying.address, start + sections(claims, facts)))

    def to_member(
        self, kind: Kind, member: Member, now: float, *, seq: int = 0, about: str = "", at: str = ""
    ) -> None:
        first = None if member.state is State.ALIVE else member.encoded
        self.say(Saying(kind, member.address, seq, about or member.site, at, first), now)

    def answer(self, kind: Kind, sender: Claim, now: float, *, seq: int = 0) -> None:
        """Reply to the sender's advertised address."""
        self.say(Saying(kind, sender.address, seq, sender.site, first=self._view.contradicts(sender)), now)

    def welcome(self, sender: Claim, now: float) -> None:
        """Respond to a join with random members, so that different seeds reveal different ones."""
        view = self._view
        saying = Saying(Kind.WELCOME, sender.address, 0, sender.site, first=view.contradicts(sender))
        start = self._start(saying)
        claims, facts, room = self._news(saying, MAX_TEXT - len(start), now)
        for member in draw(self._chance, view.table.living, WELCOME_MEMBERS):
            if len(member.encoded) <= room and member.encoded not in claims:
                claims.append(member.encoded)
                room -= len(member.encoded)
        view.out.append(SendTo(saying.address, start + sections(claims, facts)))

    def offer(self, now: float) -> bytes:
        """Build a push/pull request with all members, our own facts and the digests of the others.

        It always fits MAX_OFFER, which limits what a receiver reads before authentication.
        """
        site = self._view.me.site
        return self._exchange(
            held.spoken(now, whole=False) if held.origin == site else held.announced(now)
            for held in self._own_first()
        )

    def reply(self, asked: Message, now: float) -> bytes:
        """Build a push/pull response with all members and the facts that the requester lacks."""
        known = {(fact.lane, fact.origin): (fact.revision, fact.digest) for fact in asked.facts}
        return self._exchange(
            held.spoken(now, whole=known.get(held.key, (0, b""))[1] != held.digest)
            for held in self._own_first()
            if (held.revision, held.digest) > known.get(held.key, (0, b""))
        )

    def _own_first(self) -> list[Held]:
        return sorted(self._view.facts, key=lambda held: held.origin != self._view.me.site)

    def _exchange(self, spoken: Iterable[bytes]) -> bytes:
        """Encode a push/pull message with all members and as many facts as fit."""
        view = self._view
        start = head(Kind.EXCHANGE, 0, view.digest, view.encoded_me)
        claims = [member.encoded for member in view.table]
        room = MAX_EXCHANGE - len(start) - 2 * SECTION_BYTES - sum(map(len, claims))
        facts: list[bytes] = []
        for each in spoken:
            if len(each) <= room:
                facts.append(each)
                room -= len(each)
        return start + sections(claims, facts)

    def _start(self, saying: Saying) -> bytes:
        view = self._view
        return head(saying.kind, saying.seq, view.digest, view.encoded_me, saying.about, saying.at)

    def _news(self, saying: Saying, room: int, now: float) -> tuple[list[bytes], list[bytes], int]:
        """Return the encoded updates and facts to piggyback, and the bytes left."""
        view = self._view
        claims = [saying.first] if saying.first else []
        room -= 2 * SECTION_BYTES + sum(map(len, claims))
        sites, keys = view.outbox.take(room, view.budget)
        claims += [encoded for site in sites if (encoded := view.encoded(site)) is not None]
        held = [fact for key in keys if (fact := view.facts.get(*key)) is not None]
        facts = [fact.spoken(now, whole=False) for fact in held]
        for fact, spoken in zip(held, facts, strict=True):
            view.counts[f"{fact.lane.name.lower()}_bytes"] += len(spoken)
        return claims, facts, room - sum(map(len, claims[1 if saying.first else 0 :])) - sum(map(len, facts))
