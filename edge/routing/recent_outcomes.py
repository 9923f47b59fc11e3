"""What the latest requests met at each candidate, for `/status`.

It records the results that the health registry gets. Times are Unix seconds.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from edge.routing.health import Result
from edge.routing.health_registry import HealthRegistry
from grid.contract.overlay import MAX_ALL_CANDIDATES, Candidate
from grid.contract.status import Outcome

_MAX_CANDIDATES: Final = 2 * MAX_ALL_CANDIDATES
_RECENT_S: Final = 60.0
_MAX_CAUSE: Final = 64
# From a server that has never answered, any other refusal, such as a 404, points at its settings.
_ABOUT_THE_BODY: Final = ("status 400", "status 413", "status 422", "error event")


class _Latest:
    """The fields of `Outcome`. listed_at: since when Grid had reported it as up, at its last failure."""

    def __init__(self) -> None:
        self.at = 0.0
        self.answered = False
        self.failures = 0
        self.cause = ""
        self.listed_at = 0.0


class RecentOutcomes:
    """The outcomes by stable ID, which outlive a reload."""

    def __init__(self) -> None:
        self._latest: dict[str, _Latest] = {}

    def note_answer(self, key: str, now: float) -> None:
        latest = self._entry(key)
        latest.at = now
        latest.answered = True
        latest.failures = 0
        latest.cause = ""

    def note_no_answer(
        self, key: str, result: Result, cause: str, now: float, listed_at: float, *, is_troubled: bool
    ) -> None:
        """Note any other result. is_troubled: the server's health is in doubt after it."""
        if result is Result.ABANDONED and not is_troubled:
            return
        latest = self._entry(key)
        latest.at = now
        if result is not Result.CIRCUIT_OPEN or latest.failures == 0:  # keep what opened the circuit
            latest.cause = "no answer before the client left" if result is Result.ABANDONED else cause
        is_believed = not is_troubled and (latest.answered or cause in _ABOUT_THE_BODY)
        if result is Result.REFUSED and is_believed and latest.failures == 0:
            return
        latest.answered = False
        latest.failures += 1
        latest.listed_at = listed_at

    def report(
        self,
        candidates: Iterable[Candidate],
        listed_at: Mapping[str, float],
        health: HealthRegistry,
        now: float,
    ) -> list[Outcome]:
        """Return the outcomes of those *candidates* that have had requests.

        A failure no longer counts once Grid has seen the server come back. Nor does an old one at a server
        that is not avoided, while others answer for its model: no request may ever come to refute it.
        """
        tried = [each for each in candidates if each.stable_id in self._latest]
        answered_at: dict[str, float] = {}
        for candidate in tried:
            latest = self._latest[candidate.stable_id]
            if latest.answered:
                answered_at[candidate.name] = max(latest.at, answered_at.get(candidate.name, latest.at))
        outcomes = []
        for candidate in tried:
            key = candidate.stable_id
            latest = self._latest[key]
            is_back = listed_at.get(key, 0.0) > latest.listed_at
            is_avoided = key in health.troubled or candidate.cluster in health.troubled
            others_answer = answered_at.get(candidate.name, latest.at) > latest.at
            is_passed_over = others_answer and not is_avoided and now - latest.at > _RECENT_S
            if latest.failures and (is_back or is_passed_over):
                outcomes.append(Outcome(candidate=key, at=latest.at))
            else:
                cause = latest.cause[:_MAX_CAUSE]
                outcomes.append(
                    Outcome(
                        candidate=key,
                        at=latest.at,
                        answered=latest.answered,
                        failures=latest.failures,
                        cause=cause,
                    )
                )
        return outcomes

    def _entry(self, key: str) -> _Latest:
        latest = self._latest.get(key)
        if latest is None:
            if len(self._latest) >= _MAX_CANDIDATES:
                del self._latest[next(iter(self._latest))]
            latest = _Latest()
            self._latest[key] = latest
        return latest
