"""Summarise a gateway's readiness and latest request outcomes for its GridNetwork's status."""

from collections.abc import Iterable, Iterator, Sequence

from msgspec import UNSET
from pydantic import Field

from grid.contract.overlay import MAX_CANDIDATES, Candidate
from grid.contract.status import GatewayStatus, NotReady, Outcome
from grid.crd.base import Count, ResourceModel

MAX_FAILURES = 10
"""The most consecutive failures that the status records for one candidate.

Counting further would cause a status write for each read of a failing gateway.
"""


class CandidateOutcome(ResourceModel):
    """The result of a gateway's latest requests to one candidate, which is one model at one provider."""

    candidate: str = Field(description="The candidate's stable ID in the overlay.")
    answered: bool = Field(
        default=False, description="Whether a request succeeded, and none has failed since."
    )
    failures: Count = Field(default=0, description="How many requests have failed in a row, up to 10.")
    cause: str = Field(default="", description="Why the latest request failed, such as `status 401`.")


class GatewayReport(ResourceModel):
    """A gateway's readiness and latest request results, as read from its statusEndpoint.

    The report is absent for a gateway that has no statusEndpoint.
    """

    answers: bool = Field(description="Whether the gateway's status can be read.")
    not_ready: tuple[str, ...] = Field(default=(), description="Why the gateway fails its readiness check.")
    missing_routes: Count = Field(default=0, description="How many of its required models are not open.")
    closed: tuple[str, ...] = Field(
        default=(), description="The models and tools in the overlay for which it takes no new sessions."
    )
    outcomes: tuple[CandidateOutcome, ...] | None = Field(
        default=None, description="One entry per candidate that has had requests."
    )

    @property
    def obstacles(self) -> tuple[str, ...]:
        """The gateway's not-ready reasons that keep it from serving any request.

        `draining` and `no_coverage` are left out, because such a gateway may still serve requests.
        """
        return tuple(
            reason for reason in self.not_ready if reason not in (NotReady.NO_COVERAGE, NotReady.DRAINING)
        )


def gateway_report(status: GatewayStatus | None, offered: Sequence[Candidate]) -> GatewayReport:
    """Summarise the status of a gateway whose current overlay has the *offered* candidates."""
    if status is None:
        return GatewayReport(answers=False)
    is_open = {(each.kind, each.name): each.open > 0 for each in status.covered}
    # A gateway lists at most 1,024 models and tools in its status. If the list was cut short, an absent model
    # is assumed to be open.
    is_partial = len(is_open) < status.coverage.routes
    closed = {each.name for each in offered if not is_open.get((each.kind, each.name), is_partial)}
    outcomes = None
    if status.outcomes is not UNSET:
        outcomes = tuple(
            CandidateOutcome(
                candidate=each.candidate,
                answered=each.answered,
                failures=min(each.failures, MAX_FAILURES),
                cause=each.cause,
            )
            for each in _unrefuted(status.outcomes, offered)
        )
    return GatewayReport(
        answers=True,
        not_ready=tuple(map(str, status.not_ready)),
        missing_routes=min(max(status.coverage.missing, 0), MAX_CANDIDATES),
        closed=tuple(sorted(closed)[:MAX_CANDIDATES]),
        outcomes=outcomes,
    )


def _unrefuted(outcomes: Sequence[Outcome], offered: Iterable[Candidate]) -> Iterator[Outcome]:
    """Yield the request outcomes, except the gateway's own rejections of a model that was served later.

    One gateway worker or replica may have rejected a request for the model before another one served it.
    """
    names = {each.stable_id: each.name for each in offered}
    answered_at: dict[str | None, float] = {}
    for outcome in sorted(outcomes, key=lambda each: each.at):
        if outcome.answered:
            answered_at[names.get(outcome.candidate)] = outcome.at
    for outcome in outcomes:
        if not outcome.by_gateway or outcome.at >= answered_at.get(names.get(outcome.candidate), 0.0):
            yield outcome
