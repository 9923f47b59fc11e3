"""The outcomes of the latest requests at each candidate, for `/status`.

It records the results that the health registry gets, and by model the 5xx responses that the gateway made
itself, such as at a spending cap. Those count against each candidate of the model. Times are Unix seconds.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from edge.routing.health.health_registry import HealthRegistry
from edge.routing.health.server_health import Result
from grid.contract.overlay import MAX_ALL_CANDIDATES, Candidate
from grid.contract.status import Outcome

_MAX_CANDIDATES: Final = 2 * MAX_ALL_CANDIDATES
_RECENT_S: Final = 60.0
_MAX_CAUSE: Final = 64
_LOST_PATH_AFTER: Final = 5
# From a server that has never answered, any other refusal, such as a 404, points at its settings.
_ABOUT_THE_BODY: Final = ("status 400", "status 413", "status 422")
ANY_MODEL: Final = ""  # for a request that was refused before its model was read


class _Latest:
    """The latest result at one candidate, from which an `Outcome` for `/status` is built.

    listed_at: since when Grid had reported the candidate as up, as of its last failure.
    path_misses: how often, since its last answer, the server has returned 404 or 405 at that answer's URL
        path.
    """

    def __init__(self) -> None:
        self.at = 0.0
        self.answered = False
        self.failures = 0
        self.cause = ""
        self.listed_at = 0.0
        self.path_misses = 0


class RecentOutcomes:
    """The result of the latest requests at each candidate, by stable ID. It outlives a reload."""

    def __init__(self) -> None:
        self._latest: dict[str, _Latest] = {}
        self._refusals: dict[str, _Latest] = {}

    def note_refusal(self, model: str, cause: str, now: float) -> None:
        """Record that the gateway itself answered a request for *model* with a 5xx, as at a spending cap."""
        if model not in self._refusals and len(self._refusals) >= _MAX_CANDIDATES:
            del self._refusals[next(iter(self._refusals))]
        refusal = self._refusals.setdefault(model, _Latest())
        refusal.at = now
        refusal.failures += 1
        refusal.cause = cause

    def note_forwarded(self, model: str) -> None:
        """Clear the gateway's own refusals for *model*, now that a request has reached a server."""
        if self._refusals:
            self._refusals.pop(model, None)
            self._refusals.pop(ANY_MODEL, None)

    def note_invalid_request(self, key: str, cause: str, now: float) -> None:
        """Record that a server refused a request as invalid, as with a 400.

        It never counts as a failure of the server, however often it is repeated.
        """
        latest = self._entry(key)
        if latest.failures == 0:
            latest.at = now
            latest.cause = cause

    def note_answer(self, key: str, now: float) -> None:
        latest = self._entry(key)
        latest.at = now
        latest.answered = True
        latest.failures = 0
        latest.cause = ""
        latest.path_misses = 0

    def note_path_miss(self, key: str) -> None:
        """Count a 404 or 405 from a server at the request path where it last answered successfully.

        After five of these, its refusals count as its own failures instead of clients' mistakes. Those with
        status 400, 413 or 422 still do not.
        """
        self._entry(key).path_misses += 1

    def note_no_answer(
        self, key: str, result: Result, cause: str, now: float, listed_at: float, *, is_troubled: bool
    ) -> None:
        """Record a request that failed at the candidate *key*: it got an error response, or none at all.

        This counts as a failure of the candidate, except in three cases. A client that left is ignored unless
        *is_troubled* is set, which says that the server's health is in doubt. A 400, 413 or 422 that blames
        the request never counts. Nor does another refusal that blames the request, if the server is not in
        doubt, has no failures, and either succeeded last time or sent the refusal as an error event.
        """
        if result is Result.ABANDONED and not is_troubled:
            return
        if result is Result.REFUSED and cause in _ABOUT_THE_BODY:
            self.note_invalid_request(key, cause, now)
            return
        latest = self._entry(key)
        latest.at = now
        if result is not Result.CIRCUIT_OPEN or latest.failures == 0:  # keep what opened the circuit
            latest.cause = "no answer before the client left" if result is Result.ABANDONED else cause
        is_doubted = is_troubled or latest.path_misses >= _LOST_PATH_AFTER
        is_believed = not is_doubted and (latest.answered or cause == "error event")
        if result is Result.REFUSED and is_believed and latest.failures == 0:
            return
        latest.answered = False
        latest.failures += 1
        latest.listed_at = listed_at

    def report(
        self,
        candidates: Sequence[Candidate],
        listed_at: Mapping[str, float],
        health: HealthRegistry,
        now: float,
    ) -> list[Outcome]:
        """Return the latest request outcome of each of the *candidates* that has had requests, for `/status`.

        A failure is left out once Grid has seen the server come back. So is a failure that is over a minute
        old, if the server is not avoided and another has since answered for its model: no request may ever
        come to refute it. The gateway's own 5xx responses are counted against the candidates of their model.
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
        return self._with_refusals(outcomes, candidates) if self._refusals else outcomes

    def _with_refusals(self, outcomes: list[Outcome], candidates: Sequence[Candidate]) -> list[Outcome]:
        """Return *outcomes* with the gateway's own 5xx responses counted against each model's candidates.

        A candidate that has a failure of its own keeps that outcome, since it may have caused those
        responses.
        """
        by_key = {outcome.candidate: outcome for outcome in outcomes}
        for candidate in candidates:
            key = candidate.stable_id
            refusal = self._refusals.get(candidate.name) or self._refusals.get(ANY_MODEL)
            if refusal is not None and not (key in by_key and by_key[key].failures):
                cause = refusal.cause[:_MAX_CAUSE]
                by_key[key] = Outcome(
                    candidate=key, at=refusal.at, failures=refusal.failures, cause=cause, by_gateway=True
                )
        return list(by_key.values())

    def _entry(self, key: str) -> _Latest:
        latest = self._latest.get(key)
        if latest is None:
            if len(self._latest) >= _MAX_CANDIDATES:
                del self._latest[next(iter(self._latest))]
            latest = _Latest()
            self._latest[key] = latest
        return latest
