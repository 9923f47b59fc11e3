"""Judge whether a server has a prefix cache, by the hits that were expected of it.

A server that gets no credit still gets some repeated prompts by chance, and so can show that it caches again.
"""

from __future__ import annotations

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
    """One server's recent hits and misses. score: above 0 if they speak for a cache, below 0 if against."""

    __slots__ = ("has_reports", "score")

    def __init__(self) -> None:
        self.score = 0
        self.has_reports = False

    def add_report(self, saved_share: float) -> None:
        """Note the share of an expected saving that the server reported as cached."""
        self.has_reports = True
        if saved_share < _MISS_SHARE:
            self._add_miss()
        else:
            self.score = _BEST_SCORE

    def add_timing(self, saved_share: float) -> None:
        """Note the share of an expected saving that the wait for a first event suggests."""
        if saved_share < _MISS_SHARE:
            self._add_miss()
        elif saved_share >= _TIMED_HIT_SHARE:
            self.score = min(_BEST_SCORE, self.score + _TIMED_HIT_POINTS)

    def _add_miss(self) -> None:
        self.score = max(_WORST_SCORE, self.score - 1)


def without_cache(records: Mapping[str, PrefixCacheDetector]) -> set[str]:
    """Return those of one model's servers whose cache is off, or far too small.

    They are usually set up alike. So if their misses add up, only those that have shown a cache keep credit.
    Otherwise only reports can single out a server, because another edge's prompts distort its waits.
    """
    total = sum([record.score for record in records.values()])
    if total <= _NO_CACHE_SCORE:
        return {key for key, record in records.items() if record.score <= 0}
    return {key for key, record in records.items() if record.has_reports and record.score <= _NO_CACHE_SCORE}
