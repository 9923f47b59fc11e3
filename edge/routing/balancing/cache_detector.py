"""Detect whether a server has a prefix cache, by comparing expected and actual cache hits.

A server that seems to have none still gets some repeated prompts by chance, and so can prove otherwise.
"""

from collections.abc import Mapping
from typing import Final

_BEST_SCORE: Final = 4
_NO_CACHE_SCORE: Final = -4
_WORST_SCORE: Final = -8
# A miss costs one point. A short wait is good evidence of a hit, but not the proof that a report is.
_TIMED_HIT_POINTS: Final = 3
# The shares of the expected saving below which a prompt has missed, and from which a wait shows a hit.
_MISS_SHARE: Final = 0.5
_TIMED_HIT_SHARE: Final = 0.75


class PrefixCacheDetector:
    """Tracks one server's recent cache hits and misses. A `score` above 0 suggests that it has a cache."""

    __slots__ = ("has_reports", "score")

    def __init__(self) -> None:
        self.score = 0
        self.has_reports = False

    def add_report(self, saved_share: float) -> None:
        """Update the score from the cached tokens that the server reported in a response's usage.

        *saved_share* is the reported number divided by the number that the gateway expected to be cached.
        """
        self.has_reports = True
        if saved_share < _MISS_SHARE:
            self._add_miss()
        else:
            self.score = _BEST_SCORE

    def add_timing(self, saved_share: float) -> None:
        """Update the score from how soon a stream's first event came, if the server reports no hits.

        *saved_share* is the number of tokens that the wait suggests were cached, divided by the expected
        number.
        """
        if saved_share < _MISS_SHARE:
            self._add_miss()
        elif saved_share >= _TIMED_HIT_SHARE:
            self.score = min(_BEST_SCORE, self.score + _TIMED_HIT_POINTS)

    def _add_miss(self) -> None:
        self.score = max(_WORST_SCORE, self.score - 1)


def without_cache(records: Mapping[str, PrefixCacheDetector]) -> set[str]:
    """Return the servers of one model whose prefix cache is off, or far too small.

    A model's servers are usually set up alike. So if their misses add up, every server that has not shown a
    cache is returned. Otherwise only a server's own reports count against it, because another edge's prompts
    distort its timings.
    """
    total = sum([record.score for record in records.values()])
    if total <= _NO_CACHE_SCORE:
        return {key for key, record in records.items() if record.score <= 0}
    return {key for key, record in records.items() if record.has_reports and record.score <= _NO_CACHE_SCORE}
