"""Follow one overlay revision through the operator, overlay-sync and the edge."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from e2e.runner.observations import ACCEPTED, SYNCED, RevisionEvent
from grid.contract.overlay import Overlay


@dataclass(frozen=True, slots=True)
class OverlayDelivery:
    """When one overlay revision was rendered, synced and accepted, by each component's own timestamp."""

    revision: int
    rendered_at: float
    synced_at: float
    accepted_at: float


def deliveries(
    events: Sequence[RevisionEvent], since: float, wanted: Callable[[Overlay], bool]
) -> list[OverlayDelivery]:
    """Return the delivery times of the overlay revisions that reached the edge, oldest first.

    Only revisions that were rendered after *since*, match *wanted* and were seen at every stage count.
    """
    synced = {n.revision: n.at for n in reversed(events) if n.stage == SYNCED}
    accepted = {n.revision: n.at for n in reversed(events) if n.stage == ACCEPTED}
    return [
        OverlayDelivery(n.revision, n.at, synced[n.revision], accepted[n.revision])
        for n in events
        if n.overlay is not None and n.at >= since and wanted(n.overlay)
        if n.revision in synced and n.revision in accepted
    ]
