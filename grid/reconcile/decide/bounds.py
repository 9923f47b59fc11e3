"""Build the condition and warnings for routing candidates that are missing from a gateway's overlay.

The condition goes on the GridNetwork, and the warnings on the InferenceProviders.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from grid.crd.conditions import ConditionUpdate
from grid.reconcile.decide.overlays import OverlayResult
from grid.reconcile.decide.statuses.reporting import join_names

ROUTES_PACKED = "RoutesPacked"


def candidates_bounded(
    outcomes: Sequence[OverlayResult], topologies: Sequence[Mapping[str, Any]]
) -> ConditionUpdate:
    """Build the CandidatesBounded condition, which says whether gateways get all their candidates.

    It is false if an overlay is full, or if a gateway's status shows that it is too old to read the overlay's
    compressed candidates.
    """
    full, old, unknown = [], [], []
    for outcome in outcomes:
        name, rendered = outcome.gateway.ref.name, outcome.rendered
        reads_packed = outcome.overlay_state.reads_packed
        if rendered.dropped:
            full.append(f"{name}: {rendered.dropped} candidates dropped")
        if reads_packed is False and (packed := rendered.overlay.packed):
            old.append(f"{name}: {len(packed.candidates)} candidates ignored, upgrade the gateway")
        elif rendered.overlay.packed and not reads_packed:
            unknown.append(name)
    unknown += [each["gatewayName"] for each in topologies if each["reason"] == ROUTES_PACKED]
    if full or old:
        reason, message = "TooManyCandidates" if full else "GatewayTooOld", join_names([*full, *old])
    elif unknown:
        reason = "NeedsCurrentGateway"
        message = f"a gateway of 0.2.0 or earlier would ignore some candidates: check {join_names(unknown)}"
    else:
        reason, message = "WithinBounds", ""
    return ConditionUpdate("CandidatesBounded", not (full or old), reason, message)


def unserved_warnings(outcomes: Iterable[OverlayResult], site: str) -> dict[str, str]:
    """Return a warning for each provider at *site* with a model that an overlay has no room for."""
    return {
        provider: f"the overlay of {outcome.gateway.ref.name} is full and lacks models such as {model}"
        for outcome in outcomes
        for at, provider, model in outcome.rendered.unserved
        if at == site
    }
