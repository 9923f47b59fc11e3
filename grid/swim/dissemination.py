"""SWIM's dissemination component: choose the updates to piggyback, least transmitted first.

Membership updates get the first quarter of a message, then the four lanes in rotating order, then membership
updates again. Each lane therefore goes first once in four messages and cannot starve. Queues store only keys
and sizes, so the value sent is always current.
Sources: SWIM 2002, 4.1, and memberlist's TransmitLimitedQueue.
"""

from collections.abc import Container

from grid.swim.messages import Lane
from praxis_frozen import Frozen

LANES = tuple(Lane)
UPDATES_SHARE = 4
SMALLEST = 16
"""Two limits for filling a gossip message: the fewest free bytes, and the most updates to skip.

Filling stops when fewer bytes than this are left, or when this many updates were too large for the remaining
space.
"""


class RetransmitLimit(Frozen):
    """How many times a node sends each gossip update.

    `own` applies to updates about `site`, which at first only this node has, and `each` to all others.
    """

    each: int
    site: str = ""
    own: int = 0

    def of(self, key: str) -> int:
        return self.own if key == self.site else self.each


class BroadcastQueue:
    """A queue of gossip updates to send, least often sent first and then oldest first.

    It holds only each update's key and size. `_tiers[n]` has the updates that were sent n times.
    """

    __slots__ = ("_tiers", "transmits")

    def __init__(self) -> None:
        self.transmits: dict[str, int] = {}
        self._tiers: list[dict[str, int]] = []

    def __len__(self) -> int:
        return len(self.transmits)

    @property
    def size(self) -> int:
        """The bytes of all pending updates."""
        return sum([sum(tier.values()) for tier in self._tiers])

    def put(self, key: str, size: int) -> None:
        """Queue an update of *size* bytes, resetting its transmit count."""
        self.drop(key)
        self._add(key, size, 0)

    def drop(self, key: str) -> None:
        transmits = self.transmits.pop(key, None)
        if transmits is not None:
            del self._tiers[transmits][key]

    def take(self, room: int, budget: RetransmitLimit, skip: Container[str] = ()) -> tuple[list[str], int]:
        """Pick the updates that fit in *room* bytes, and return their keys and the bytes left.

        Each counts as sent once more, and leaves the queue when it reaches the retransmit limit. The keys
        in *skip*, which the message already has, are left as they are.
        """
        taken = self._fitting(room, skip)
        for key, size, transmits in taken:
            room -= size
            self.drop(key)
            if transmits + 1 < budget.of(key):
                self._add(key, size, transmits + 1)
        return [key for key, _, _ in taken], room

    def _fitting(self, room: int, skip: Container[str]) -> list[tuple[str, int, int]]:
        taken: list[tuple[str, int, int]] = []
        passed = 0
        for transmits, tier in enumerate(self._tiers):
            for key, size in tier.items():
                if room < SMALLEST or passed >= SMALLEST:
                    return taken
                if key in skip:
                    continue
                if size <= room:
                    taken.append((key, size, transmits))
                    room -= size
                else:
                    passed += 1
        return taken

    def _add(self, key: str, size: int, transmits: int) -> None:
        while len(self._tiers) <= transmits:
            self._tiers.append({})
        self._tiers[transmits][key] = size
        self.transmits[key] = transmits


class Outbox:
    """The gossip waiting to be sent: a queue of membership updates, and one of facts for each lane.

    Updates are keyed by site, and facts by the site that published them.
    """

    __slots__ = ("_turn", "_waiting", "lanes", "updates")

    def __init__(self) -> None:
        self.updates = BroadcastQueue()
        self.lanes = {lane: BroadcastQueue() for lane in LANES}
        self._waiting = (self.updates.transmits, *(queue.transmits for queue in self.lanes.values()))
        self._turn = 0

    @property
    def is_empty(self) -> bool:
        return not any(self._waiting)

    def take(self, room: int, budget: RetransmitLimit) -> tuple[list[str], list[tuple[Lane, str]]]:
        """Pick the updates and facts to add to one message, as site names and (lane, origin) pairs.

        They count as sent once more.
        """
        pending = len(self.updates)
        updates, unused = self.updates.take(room // UPDATES_SHARE, budget)
        has_more_updates = pending > len(updates)
        room -= room // UPDATES_SHARE - unused
        facts: list[tuple[Lane, str]] = []
        self._turn = (self._turn + 1) % len(LANES)
        for lane in LANES[self._turn :] + LANES[: self._turn]:
            if queue := self.lanes[lane]:
                origins, room = queue.take(room, budget)
                facts += [(lane, origin) for origin in origins]
        if room >= SMALLEST and has_more_updates:
            updates += self.updates.take(room, budget, skip=set(updates))[0]
        return updates, facts

    def forget(self, site: str) -> None:
        self.updates.drop(site)
        for queue in self.lanes.values():
            queue.drop(site)
