"""Split the duration of a failover into stages.

detected     fault -> an overlay that sends no new sessions to the site is rendered
synced       rendered -> overlay-sync has received it
accepted     received -> written to the file and loaded by the edge
converged    the sum of these three
answered     fault -> the first successful response to a request sent after it
"""

import statistics
from collections.abc import Sequence
from dataclasses import dataclass

from e2e.runner.propagation import deliveries
from e2e.runner.recorder import ScenarioRecord
from grid.contract.overlay import Admission, Overlay


@dataclass(frozen=True, slots=True)
class FailoverTimes:
    """The seconds that each stage of a provider failover took, or None if it was not observed.

    The field names are part of the JSON report.

    Attributes:
        slowest_ms: The duration, in milliseconds, of the slowest request sent between the fault and
            convergence.
        failed: The number of failed requests that were in flight at a killed process.
        failed_elsewhere: The number of other failed requests.
    """

    detected: float | None
    synced: float | None
    accepted: float | None
    converged: float | None
    answered: float | None
    slowest_ms: float | None
    failed: int
    failed_elsewhere: int


@dataclass(frozen=True, slots=True)
class Percentiles:
    """The size, median, 99th percentile and maximum of a sample."""

    count: int
    p50: float
    p99: float
    max: float

    @classmethod
    def of(cls, values: Sequence[float]) -> Percentiles | None:
        if not values:
            return None
        ordered = sorted(values)
        last = len(ordered) - 1
        return cls(len(ordered), statistics.median(ordered), ordered[round(last * 0.99)], ordered[-1])


def measure_failover(record: ScenarioRecord, site: str) -> FailoverTimes | None:
    """Return how long each stage of the failover away from *site* took after a scenario's first fault.

    Returns None if the scenario injected no fault.
    """
    fault = next((m.at for m in record.marks if m.lane == "fault"), None)
    if fault is None:
        return None
    first = next(iter(deliveries(record.revisions, fault, lambda overlay: _is_closed(overlay, site))), None)
    end = first.accepted_at if first else record.ended_at
    during = [s for s in record.requests if fault <= s.at <= end]
    after = [s.ended_at for s in record.requests if s.at >= fault and s.ok]
    return FailoverTimes(
        detected=first.rendered_at - fault if first else None,
        synced=first.synced_at - first.rendered_at if first else None,
        accepted=first.accepted_at - first.synced_at if first else None,
        converged=first.accepted_at - fault if first else None,
        answered=min(after) - fault if after else None,
        slowest_ms=max((s.took_s * 1e3 for s in during), default=None),
        failed=sum(failure.in_flight for failure in record.failed_requests),
        failed_elsewhere=sum(not failure.in_flight for failure in record.failed_requests),
    )


def accept_delays(record: ScenarioRecord) -> tuple[float, ...]:
    """Return the seconds from the operator's rendering to the edge's acceptance of each new overlay.

    Only revisions that were rendered during the scenario and seen at every stage count, except the first that
    was recorded.
    """
    initial = min((event.revision for event in record.revisions), default=0)
    found = deliveries(record.revisions, record.at, lambda overlay: overlay.revision != initial)
    return tuple(delivery.accepted_at - delivery.rendered_at for delivery in found)


def _is_closed(overlay: Overlay, site: str) -> bool:
    return not any(c.site == site and c.admission is Admission.NEW_AND_EXISTING for c in overlay.candidates)
