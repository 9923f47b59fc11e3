"""The result of candidate selection."""

from dataclasses import dataclass
from enum import StrEnum

from grid.contract.overlay import Candidate


class Reason(StrEnum):
    """Why a candidate was chosen or none was. The values are metric labels and log fields."""

    BOUND = "bound"
    AFFINITY = "affinity"
    SPREAD = "spread"
    RANK = "rank"
    PREFIX = "prefix"
    SPILL = "spill"
    CROWDED = "crowded"
    QUEUED = "queued"
    FULL = "all_candidates_full"
    FORBIDDEN = "forbidden"
    EXPIRED = "overlay_expired"
    UNKNOWN = "unknown_capability"
    UNCONFIGURED = "no_configured_cluster"
    NOT_RESIDENT = "no_allowed_site"
    EXHAUSTED = "all_candidates_failed"
    CLOSED = "no_candidate_open"


@dataclass(slots=True)
class Decision:
    """The chosen candidate, or None, with the reason.

    considered: the number of candidates that the choice was made among. If none was eligible, it is the
        number configured for the model or tool.

    Instances are shared between requests and must not be modified. They are not frozen because that triples
    the construction cost.
    """

    candidate: Candidate | None
    reason: Reason
    considered: int
