"""Prometheus metrics for the mesh, read from the SWIM nodes' counters at scrape time.

Network names are labels because they are configured locally. Site names come from peers, so they are not.
"""

from collections.abc import Callable, Mapping
from statistics import median

from grid.mesh.udp import HostedNetwork, MeshTransport
from grid.seal.aead import DropReason
from grid.swim.members import MemberState
from grid.swim.messages import DecodeFailure, Lane
from grid.telemetry.metrics import Label, Metrics

EVENTS = (
    "probes",
    "probes_failed",
    "suspicions",
    "refutations",
    "slept",
    "exchanges",
    "digest_mismatches",
    "rekeyed",
)
REFUSED = ("misdirected", "own_name", "name_taken", "table_full", *DecodeFailure)
OUTCOMES = (
    *("sent", "received", "send_error", "receive_error", "unknown_address", "cut", "too_busy", "duplicate"),
    *("exchanged", "exchange_broken", "exchange_unreachable", "exchange_no_place"),
    *DropReason,
)
LANES = tuple(lane.name.lower() for lane in Lane)

type Reading = Mapping[tuple[str, ...], float]


class MeshMetrics:
    """Registers the mesh gauges. `current` returns the open transport, or None on a follower."""

    def __init__(self, metrics: Metrics, current: Callable[[], MeshTransport | None]) -> None:
        self.networks = Label("network")
        self._current = current
        states = Label("state", {state.name.lower() for state in MemberState})
        lanes = Label("lane", set(LANES))
        metrics.gauge(
            "grid_mesh_members",
            "Number of sites by membership state.",
            self.networks,
            states,
            read=self._members,
        )
        metrics.gauge(
            "grid_mesh_rtt_seconds",
            "Median probe round-trip time to live members.",
            self.networks,
            read=lambda: self._each(_rtt),
        )
        metrics.gauge(
            "grid_mesh_agreed_age_seconds",
            "Seconds since a probed member's state digest matched ours.",
            self.networks,
            read=lambda: self._each(lambda hosted: hosted.agreed_s),
        )
        metrics.gauge(
            "grid_mesh_tcp_unreachable",
            "Live members whose gossip address answers over UDP but not over TCP.",
            self.networks,
            read=lambda: self._each(lambda hosted: len(hosted.without_tcp)),
        )
        self._count(metrics, "grid_mesh_events", "Cumulative SWIM protocol events.", "event", EVENTS)
        self._count(
            metrics,
            "grid_mesh_refused",
            "Cumulative authenticated messages that were rejected.",
            "why",
            REFUSED,
        )
        metrics.gauge(
            "grid_mesh_lane_bytes",
            "Cumulative bytes of lane data sent over UDP.",
            self.networks,
            lanes,
            read=lambda: self._counts(LANES, "{}_bytes"),
        )
        metrics.gauge(
            "grid_mesh_datagrams",
            "Cumulative datagrams and push/pull exchanges by outcome.",
            Label("outcome", set(OUTCOMES)),
            read=self._outcomes,
        )

    def _count(self, metrics: Metrics, name: str, help_: str, label: str, values: tuple[str, ...]) -> None:
        metrics.gauge(
            name, help_, self.networks, Label(label, set(values)), read=lambda: self._counts(values, "{}")
        )

    def _hosted(self) -> list[HostedNetwork]:
        mesh = self._current()
        hosted = [] if mesh is None else list(mesh.hosted.values())
        self.networks.admit(each.network for each in hosted)
        return hosted

    def _outcomes(self) -> Reading:
        mesh = self._current()
        return {} if mesh is None else {(outcome,): float(mesh.counts[outcome]) for outcome in OUTCOMES}

    def _counts(self, names: tuple[str, ...], key: str) -> Reading:
        return {
            (hosted.network, name): float(hosted.node.view.counts[key.format(name)])
            for hosted in self._hosted()
            for name in names
        }

    def _members(self) -> Reading:
        found: dict[tuple[str, ...], float] = {}
        for hosted in self._hosted():
            found.update({(hosted.network, state.name.lower()): 0.0 for state in MemberState})
            for member in hosted.node.view.table:
                found[hosted.network, member.state.name.lower()] += 1
        return found

    def _each(self, read: Callable[[HostedNetwork], float | None]) -> Reading:
        found = {(hosted.network,): read(hosted) for hosted in self._hosted()}
        return {network: value for network, value in found.items() if value is not None}


def _rtt(hosted: HostedNetwork) -> float | None:
    known = [member.rtt_s for member in hosted.node.view.table.living if member.rtt_s is not None]
    return median(known) if known else None
