"""Upper bounds for the times that scenarios measure: their names and defaults."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum


class Bound(StrEnum):
    """The names of the measured times that have an upper bound.

    docs/architecture/verifier.md says where each measurement starts and ends.
    """

    REQUEST = "request"
    CONVERGENCE = "convergence"
    PROPAGATION = "propagation"
    RECOVERY = "recovery"
    DRAIN = "drain"
    REPAIR = "repair"
    TAKEOVER = "takeover"
    UNREADY = "unready"
    REJOIN = "rejoin"
    ROTATION = "rotation"
    ISOLATION = "isolation"
    HANG = "hang"


@dataclass(frozen=True, slots=True)
class LabTimings:
    """The timeouts and intervals that are configured in the lab, in seconds.

    Attributes:
        detection_s: The longest that health checks need to fail a provider.
        hold_down_s: The grid's `recoveryHoldDown`.
        lease_s: The duration of the operator's leader election Lease.
        max_age_s: How long an overlay is valid.
        stale_after_s: The overlay age at which the edge stops being ready.
    """

    detection_s: float
    hold_down_s: float
    lease_s: float
    max_age_s: float
    stale_after_s: float


# Default bound -> a margin for a busy machine, and the configured time that it is added to.
_DEFAULTS: dict[Bound, tuple[float, Callable[[LabTimings], float] | None]] = {
    Bound.REQUEST: (5, None),
    Bound.CONVERGENCE: (5, lambda lab: lab.detection_s),
    Bound.PROPAGATION: (3, None),
    Bound.RECOVERY: (60, lambda lab: lab.hold_down_s),
    Bound.DRAIN: (10, None),
    Bound.REPAIR: (10, None),
    Bound.TAKEOVER: (10, lambda lab: lab.lease_s),
    Bound.UNREADY: (3, lambda lab: lab.stale_after_s),
    Bound.REJOIN: (180, lambda lab: lab.lease_s),
    Bound.ROTATION: (10, None),
    Bound.ISOLATION: (25, None),
    Bound.HANG: (12, None),
}


def default_bound(name: Bound, timings: LabTimings | None) -> float:
    """Return the default upper limit, in seconds, of the measured time *name*.

    That is a fixed margin, to which some bounds add one of the lab's configured *timings*. If *timings* is
    None because they could not be read, only the margin is returned.
    """
    margin_s, lab_timings = _DEFAULTS[name]
    return margin_s + (lab_timings(timings) if lab_timings is not None and timings is not None else 0.0)
