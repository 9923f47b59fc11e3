"""Schedule join attempts for an isolated node, with exponential backoff and jitter.

The targets are seeds, dead members and persisted peers. Jitter avoids a storm when all sites restart
together, and the backoff cap lets a long-isolated node rejoin within about a minute.
"""

from collections.abc import Iterable

from grid.swim.sampling import RandomSource, jitter, sample
from grid.swim.tuning import MAX_ADDRESSES, Tuning


class RejoinSchedule:
    """Tracks the configured seeds, previously seen peers (newest last) and the join backoff."""

    __slots__ = ("_delay_s", "_next_at", "_rng", "peers", "seeds", "tuning")

    def __init__(self, rng: RandomSource, tuning: Tuning, peers: Iterable[str] = ()) -> None:
        self._rng = rng
        self.tuning = tuning
        self.seeds: tuple[str, ...] = ()
        self.peers: dict[str, None] = dict.fromkeys(list(peers)[-MAX_ADDRESSES:])
        self._delay_s = tuning.rejoin_first_s
        self._next_at: float | None = None

    def remember(self, address: str) -> None:
        self.peers.pop(address, None)
        self.peers[address] = None
        if len(self.peers) > MAX_ADDRESSES:
            del self.peers[next(iter(self.peers))]

    def reset(self) -> None:
        """Reset the backoff after contact with a live member."""
        self._delay_s, self._next_at = self.tuning.rejoin_first_s, None

    def burst(self, dead: Iterable[str], own: str, now: float) -> list[str]:
        """Return the addresses to send join requests to, and back off; or return [] if no attempt is due.

        They are a random sample of the seeds, and another of the *dead* members and remembered peers. The
        node's *own* address is left out.
        """
        if self._next_at is not None and now < self._next_at:
            return []
        self._next_at = now + jitter(self._rng, self._delay_s)
        self._delay_s = min(self._delay_s * 2, self.tuning.rejoin_max_s)
        seeds = sample(self._rng, [s for s in self.seeds if s != own], self.tuning.rejoin_burst)
        others = [a for a in dict.fromkeys((*dead, *self.peers)) if a != own and a not in seeds]
        return seeds + sample(self._rng, others, self.tuning.rejoin_burst)
