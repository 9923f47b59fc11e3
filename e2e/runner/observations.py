"""Requests, revisions and faults recorded while a scenario runs. Times are Unix seconds."""

from __future__ import annotations

import math
from dataclasses import dataclass

from grid.contract.overlay import Overlay

RENDERED, SYNCED, ACCEPTED = "rendered", "synced", "accepted"


@dataclass(frozen=True, slots=True)
class TrafficSample:
    """One background request.

    status: 0 without a response. error: the response's error code, or the transport error.
    cluster, attempts: the provider tried last and how many were tried, from the edge's access log.
    edge, connected_at: behind a traffic manager, the edge of its connection, if known, and when that opened.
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
    """The time at which an overlay revision was rendered, synced or accepted.

    The time is that component's own timestamp. Only a RENDERED event has the overlay.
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
