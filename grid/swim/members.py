"""Membership updates, their precedence, and the bounded membership list.

    the greatest (incarnation, state, instance, address) wins      ALIVE < SUSPECT < DEAD < LEFT

The order is total, so nodes converge whatever the delivery order. Only a member increments its own
incarnation, to refute a suspicion (SWIM 2002, 4.2). Unlike in the paper, it can also refute its death. Dead
and departed members remain as tombstones, so that old updates cannot revive them.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from math import inf
from zlib import crc32

from praxis_frozen import Frozen


class MemberState(IntEnum):
    """Membership states, in order of precedence within one incarnation."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3

    @property
    def is_gone(self) -> bool:
        return self >= MemberState.DEAD


class MemberUpdate(Frozen):
    """An Alive, Suspect, Dead or Left update about one member.

    address: its advertised `host:port`.
    instance: random per process, to distinguish nodes with the same name.
    incarnation: incremented only by the member itself.
    """

    site: str
    address: str
    instance: int
    incarnation: int
    state: MemberState = MemberState.ALIVE

    def overrides(self, other: MemberUpdate) -> bool:
        return self._rank() > other._rank()

    def _rank(self) -> tuple[int, int, int, str]:
        return self.incarnation, self.state, self.instance, self.address

    def as_state(self, state: MemberState) -> MemberUpdate:
        return MemberUpdate(self.site, self.address, self.instance, self.incarnation, state)


@dataclass(slots=True, eq=False)
class Member:
    """An entry in the membership list.

    update, encoded: the winning update and its wire form.
    since: the local time of the last state change.
    rtt_s: the round-trip time of the last direct probe, if any.
    """

    update: MemberUpdate
    encoded: bytes
    since: float
    rtt_s: float | None = None

    @property
    def site(self) -> str:
        return self.update.site

    @property
    def address(self) -> str:
        return self.update.address

    @property
    def state(self) -> MemberState:
        return self.update.state


class MembershipList:
    """The other members by name, with a list of the live ones for sampling.

    limit: the capacity, including this node. Check `is_full` before adding a member.
    digest: covers the live members and their incarnations.
    """

    __slots__ = ("_tombstones", "digest", "limit", "living", "members")

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.members: dict[str, Member] = {}
        self.living: list[Member] = []
        self.digest = 0
        self._tombstones: dict[str, float] = {}  # site -> creation time, oldest first

    def __iter__(self) -> Iterator[Member]:
        return iter(self.members.values())

    def get(self, site: str) -> Member | None:
        return self.members.get(site)

    @property
    def is_full(self) -> bool:
        return len(self.members) + 1 >= self.limit

    def put(self, update: MemberUpdate, encoded: bytes, now: float) -> None:
        """Store *update* as the member's current state."""
        member = self.members.get(update.site)
        if member is None:
            self._add(self.members.setdefault(update.site, Member(update, encoded, now)), now)
            return
        was_gone = member.state.is_gone
        if not was_gone:
            self.digest ^= crc32(member.encoded)
        if was_gone and not update.state.is_gone:
            del self._tombstones[update.site]
        elif update.state.is_gone and not was_gone:
            self.living.remove(member)
        if member.state is not update.state:
            member.since = now
        member.update, member.encoded = update, encoded
        if was_gone != update.state.is_gone:
            self._add(member, now)
        elif not was_gone:
            self.digest ^= crc32(encoded)

    def oldest_gone(self, before: float = inf) -> str | None:
        """Return the member that has been dead or departed the longest.

        Returns None if there is none, or if it was recorded as gone after the time *before*.
        """
        for site, put_at in self._tombstones.items():
            return site if put_at <= before else None
        return None

    def forget(self, site: str) -> None:
        """Remove a dead or departed member from the list."""
        del self._tombstones[site]
        del self.members[site]

    def dead(self) -> list[Member]:
        """Return the failed members, which may come back, excluding those that left."""
        return [m for m in map(self.members.__getitem__, self._tombstones) if m.state is MemberState.DEAD]

    def _add(self, member: Member, now: float) -> None:
        if member.state.is_gone:
            self._tombstones[member.site] = now
            return
        self.living.append(member)
        self.digest ^= crc32(member.encoded)
