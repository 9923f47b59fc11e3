"""Requests, revisions and faults recorded while a scenario runs. Times are Unix seconds."""

import math
from dataclasses import dataclass

from grid.contract.overlay import Overlay

RENDERED, SYNCED, ACCEPTED = "rendered", "synced", "accepted"


@dataclass(frozen=True, slots=True)
class TrafficSample:
    """The result of one background request that was sent during a scenario.

    Attributes:
        status: The HTTP status, or 0 if no complete response arrived.
        error: The response's error code, or the transport error.
        cluster: The upstream cluster that the edge tried last, from its access log.
        attempts: How many attempts the edge made, from its access log.
        edge: Behind a traffic manager, the edge that had the request's connection, if known.
        connected_at: Behind a traffic manager, the Unix time at which that connection was opened.
    """

    at: float
    took_s: float
    status: int
    request_id: str
    error: str = ""
    cluster: str = ""
    attempts: int = 1
    edge: str = ""
    connected_at: float = 0.0

    @property
    def ok(self) -> bool:
        return self.status == 200 and not self.error

    @property
    def ended_at(self) -> float:
        return self.at + self.took_s


@dataclass(frozen=True, slots=True)
class RevisionEvent:
    """The time at which one overlay revision reached one stage on its way to the edge.

    The stages are RENDERED by the operator, SYNCED by overlay-sync and ACCEPTED by the edge. The time is that
    component's own timestamp. Only a RENDERED event has the overlay.
    """

    at: float
    stage: str
    revision: int
    overlay: Overlay | None = None


@dataclass(frozen=True, slots=True)
class ProviderKill:
    """A record that a provider was killed with SIGKILL between *at* and *gone_by*.

    *cluster* is the edge's upstream cluster that leads to it.
    """

    cluster: str
    at: float
    gone_by: float


@dataclass(frozen=True, slots=True)
class Outage:
    """A record of a fault injected into a grid-fleet lab, used to explain failed requests.

    Times are Unix seconds. The fault took effect between `at` and `injected_by`.

    Attributes:
        how: The kind of fault, such as `kill` or `pause`.
        edge: The edge that the fault hit; empty if it hit none.
        clusters: The upstream clusters that the fault hit.
        noticed_at: When the traffic manager, or both edges, stopped choosing the target.
    """

    how: str
    target: str
    at: float
    injected_by: float
    edge: str = ""
    clusters: tuple[str, ...] = ()
    noticed_at: float = math.inf
    restored_by: float = math.inf
