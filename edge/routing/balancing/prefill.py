"""Estimate the prompt tokens that wait at one backend.

A server prefills oldest first. A stream's first event shows that its prompt and all earlier ones are done. A
request that is not streamed gives no such sign, so it is taken to be done when its time has passed.
"""

from typing import Final

from edge.routing.balancing.server_profile import Prefill, ServerProfile

# A stream that is overdue still counts with this share of its tokens.
_OVERDUE_SHARE: Final = 0.25


class PrefillQueue:
    """The prompts that this process has sent to a backend, and that still await their first token.

    `tokens` is the sum of their estimated uncached tokens.
    """

    def __init__(self, profile: ServerProfile) -> None:
        self.tokens = 0.0
        self._profile = profile
        self._waiting: dict[Prefill, None] = {}
        self._turn_began_at = 0.0

    def add(self, prefill: Prefill, now: float) -> None:
        if not self._waiting:
            self._turn_began_at = now
        self._waiting[prefill] = None
        self.tokens += prefill.tokens

    def finish(self, prefill: Prefill, now: float) -> None:
        """Record a stream's first event, which shows that its prompt and all earlier ones are prefilled."""
        if prefill not in self._waiting:
            return
        if next(iter(self._waiting)) is prefill:
            prefill.took_s = now - self._turn_began_at
        while prefill in self._waiting:
            self.remove(next(iter(self._waiting)), now)

    def remove(self, prefill: Prefill, now: float) -> None:
        if prefill not in self._waiting:
            return
        if next(iter(self._waiting)) is prefill:
            self._turn_began_at = now
        del self._waiting[prefill]
        self.tokens = self.tokens - prefill.tokens if self._waiting else 0.0

    def expire(self, now: float) -> None:
        """Remove non-streaming requests from the head of the queue once their prefill should be done.

        This stops at the first stream, which leaves the queue when its first event arrives.
        """
        while self._waiting:
            oldest = next(iter(self._waiting))
            done_at = self._turn_began_at + oldest.tokens * self._profile.token_s
            if oldest.is_stream or done_at > now:
                return
            self.remove(oldest, done_at)

    def progress(self, now: float) -> float:
        """Return how many of the queued prompt tokens the server has probably prefilled already."""
        if not self._waiting:
            return 0.0
        most = next(iter(self._waiting)).tokens * (1 - _OVERDUE_SHARE)
        return min(most, (now - self._turn_began_at) / self._profile.token_s)
