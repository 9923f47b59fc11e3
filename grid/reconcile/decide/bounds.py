"""Build the condition and warnings for routing candidates that are missing from a gateway's overlay.

The condition goes on the GridNetwork, and the warnings on the InferenceProviders.
"""

from collections.abc import Iterable

from grid.crd.conditions import ConditionUpdate
from grid.reconcile.decide.overlays import OverlayResult
from grid.reconcile.decide.statuses.reporting import join_names


def candidates_bounded(outcomes: Iterable[OverlayResult]) -> ConditionUpdate:
    """Build the CandidatesBounded condition, which is false if an overlay is full."""
    full = [
        f"{outcome.gateway.ref.name}: {outcome.rendered.dropped} candidates dropped"
        for outcome in outcomes
        if outcome.rendered.dropped
    ]
    reason = "TooManyCandidates" if full else "WithinBounds"
    return ConditionUpdate("CandidatesBounded", not full, reason, join_names(full))


def unserved_warnings(outcomes: Iterable[OverlayResult], site: str) -> dict[str, str]:
    """Return a warning for each provider at *site* with a model that an overlay has no room for."""
    return {
        provider: f"the overlay of {outcome.gateway.ref.name} is full and lacks models such as {model}"
        for outcome in outcomes
        for at, provider, model in outcome.rendered.unserved
        if at == site
    }
