"""Per-candidate forwarding data and routing decisions, cached for the life of a snapshot."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote

from edge.routing.sessions.bindings import BindingOutcome
from edge.routing.snapshot import Snapshot
from edge.telemetry.metrics import EdgeMetrics
from edge.wire.messages import check_field
from edge.wire.pool import Cluster
from grid.contract.overlay import Candidate
from grid.telemetry.metrics import Cell

_HOP: Final = b"x-ai-routing-"
CANDIDATE: Final = _HOP + b"candidate"
CEILING: Final = _HOP + b"ceiling"
GRID: Final = _HOP + b"grid"
REQUEST_ID: Final = _HOP + b"request-id"
REVISION: Final = _HOP + b"revision"
CLIENT_DETAILS: Final = (
    b"forwarded",
    b"referer",
    b"x-forwarded-for",
    b"x-forwarded-host",
    b"x-forwarded-port",
    b"x-forwarded-proto",
    b"x-real-ip",
)
"""Request headers that reveal where a client is, and are not sent to a third party's API."""


@dataclass(slots=True, eq=False)
class RouteTarget:
    """The values needed to forward a request to one candidate.

    is_hop: True if the cluster is a provider gateway, which receives `candidate_header`, `grid` and
        `revision`.
    trusts_unsent: True for a provider gateway over TLS, whose `x-ai-provider-unsent` header is trusted.
    credential: the reference of the credential to inject; None for a provider gateway, or if there is none.
    selected: the metric that counts this candidate's selections; None if its model or site is not registered
        as a label value.
    log_fields: the access log's fields, cached for each thing that can happen to the request's session.
    """

    candidate: Candidate
    cluster: str
    stable_id: str
    is_hop: bool
    trusts_unsent: bool
    credential: str | None
    candidate_header: bytes
    grid: bytes
    revision: bytes
    selected: Cell | None
    log_fields: dict[BindingOutcome, str] = field(default_factory=dict)

    def address_hop(self, fields: dict[bytes, bytes], request_id: str) -> None:
        """Set the headers by which a provider gateway finds the candidate."""
        fields[CANDIDATE] = self.candidate_header
        fields[GRID] = self.grid
        fields[REQUEST_ID] = request_id.encode()
        fields[REVISION] = self.revision


@dataclass(slots=True, eq=False)
class ModelTargets:
    """One model's cached routing decisions. A missing entry means that full selection must run.

    first: the route target for requests without a session.
    bound: the route targets for sessions that are bound to a candidate, by that candidate's stable ID.
    """

    first: RouteTarget | None = None
    bound: dict[str, RouteTarget] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class TargetCache:
    """Cached route targets of one snapshot, by model and by stable ID."""

    snapshot: Snapshot | None = None
    by_model: dict[str, ModelTargets] = field(default_factory=dict)
    by_id: dict[str, RouteTarget] = field(default_factory=dict)


def build_target(
    snapshot: Snapshot,
    candidate: Candidate,
    hops: frozenset[str],
    clusters: Mapping[str, Cluster],
    metrics: EdgeMetrics,
) -> RouteTarget:
    """Work out the cluster, headers and credential with which to forward requests to *candidate*.

    *hops* are the clusters that are provider gateways. Raises UnsafeField if the candidate is behind one and
    its ID is not a valid header value, which older overlay formats allow.
    """
    is_hop = candidate.cluster in hops
    candidate_header = candidate.stable_id.encode()
    if is_hop:
        check_field(CANDIDATE, candidate_header)
    is_counted = candidate.name in metrics.model.values and candidate.site in metrics.site.values
    return RouteTarget(
        candidate,
        candidate.cluster,
        candidate.stable_id,
        is_hop,
        is_hop and clusters[candidate.cluster].tls is not None,
        None if is_hop else _reference(candidate),
        candidate_header,
        quote(snapshot.overlay.grid_id).encode(),
        snapshot.overlay.label.encode(),
        metrics.selections.cell(candidate.name, candidate.site) if is_counted else None,
    )


def _reference(candidate: Candidate) -> str | None:
    """Return the `namespace/name/key` of the candidate's credential, or None if it has no credential."""
    of = candidate.credential
    return None if of is None else f"{of.namespace}/{of.name}/{of.key}"
