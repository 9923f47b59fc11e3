"""Describe who calls whom in a lab, from repeated looks at its TCP connections. No I/O.

All names are fault targets: a service or a cluster, a workload as CLUSTER/NAMESPACE/KIND/NAME, or HOST.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from forge.plan.faults import records
from praxis_frozen import Frozen

HOST: Final = str(records.HOST)
"""The caller that stands for the programs on this machine. A fault takes it as a peer."""

type Period = tuple[float, float]
"""A start and an end, in Unix seconds."""


@dataclass(frozen=True, slots=True, order=True)
class Call:
    """The TCP connections that one party opens to one listening port of another."""

    caller: str
    callee: str
    port: int


class CallActivity(Frozen):
    """What is known of one `Call`.

    Attributes:
        open: The source ports of the connections that are open now.
        packets: How many packets have opened a connection or carried data to the callee since the watch
            began. Where Forge cannot count packets, each new connection counts as one.
        connections: How many connections the caller has opened since the watch began. Some short ones may be
            missing.
        is_as_host: The caller uses a port of this machine, so a fault cannot tell it from HOST.
    """

    open: frozenset[int] = frozenset()
    packets: int = 0
    connections: int = 0
    is_as_host: bool = False


class CheckRuns(Frozen):
    """When a container engine has run a container's health check.

    Attributes:
        ended: The last few runs. An engine records a run only once it has ended.
        unrecorded: The time in which a later run may have been under way.
    """

    ended: tuple[Period, ...]
    unrecorded: Period


class CallSnapshot(Frozen):
    """All calls since a watch began, without Forge's probes of a port and a target's calls to itself.

    Attributes:
        listening: The ports on which each observed target listens now.
        unobserved: Why the calls to a target cannot be seen now. Its earlier calls stay in `calls`.
        check_runs: The runs of each health check that a container engine makes by itself.
        counted_at: The Unix time by which the containers' counters had been read, or 0 without containers.
    """

    calls: Mapping[Call, CallActivity] = field(default_factory=dict)
    listening: Mapping[str, frozenset[int]] = field(default_factory=dict)
    unobserved: Mapping[str, str] = field(default_factory=dict)
    check_runs: Mapping[str, CheckRuns] = field(default_factory=dict)
    counted_at: float = 0.0


def combined(parts: Iterable[CallSnapshot]) -> CallSnapshot:
    """Join the snapshots of several parts of a lab, such as its services and each of its clusters."""
    whole = CallSnapshot()
    for part in parts:
        whole = CallSnapshot(
            {**whole.calls, **part.calls},
            {**whole.listening, **part.listening},
            {**whole.unobserved, **part.unobserved},
            {**whole.check_runs, **part.check_runs},
            max(whole.counted_at, part.counted_at),
        )
    return whole


class Sighting(Frozen):
    """A sign of one call in one look: an open connection, a closed one, or counted packets.

    Attributes:
        open_port: The source port, if this is an open connection.
        new_packets, new_connections: The counts since the last look.
    """

    call: Call
    open_port: int | None = None
    new_packets: int = 0
    new_connections: int = 0
    is_as_host: bool = False


class CallLog:
    """Adds up the looks of one watch."""

    def __init__(self) -> None:
        self._packets: Counter[Call] = Counter()
        self._connections: Counter[Call] = Counter()
        self._as_host: set[Call] = set()
        self._servers: set[tuple[str, int]] = set()

    def add(
        self,
        sightings: Iterable[Sighting],
        listening: Mapping[str, frozenset[int]],
        unobserved: Mapping[str, str],
    ) -> CallSnapshot:
        """Record one look, and return all that is known now."""
        for name, ports in listening.items():
            self._servers.update((name, port) for port in ports)
        open_ports: dict[Call, set[int]] = {}
        for sighting in sightings:
            self._packets[sighting.call] += sighting.new_packets
            self._connections[sighting.call] += sighting.new_connections
            if sighting.is_as_host:
                self._as_host.add(sighting.call)
            if sighting.open_port is not None:
                open_ports.setdefault(sighting.call, set()).add(sighting.open_port)
        calls = {}
        for call, packets in sorted(self._packets.items()):
            # An attempt to reach a port on which nothing has ever listened is no dependency.
            if call.caller != call.callee and (call.callee, call.port) in self._servers:
                open_now = frozenset(open_ports.get(call, ()))
                calls[call] = CallActivity(open_now, packets, self._connections[call], call in self._as_host)
        return CallSnapshot(calls, dict(listening), dict(unobserved))
