"""Observe who calls a lab's service containers.

A helper container stays in each service's network namespace. Its nftables counters see even the shortest
connection, and the socket tables add the idle ones. The helper deletes its counters and exits when its input
closes, also if Forge is killed.
"""

import math
import secrets
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from concurrent.futures import Future, wait
from dataclasses import field, replace
from functools import partial

from forge.host.engine import Engine, EngineError
from forge.host.engine.helper_images import NFT
from forge.host.engine.models import ContainerInfo
from forge.host.links import host_peer, nft, nft_image
from forge.host.links.addresses import is_outside, network_addresses, run_of, subnets_of
from forge.host.links.refusals import Containers
from forge.host.links.resets import SOCKET_TABLES
from forge.plan.faults import links
from forge.plan.faults.calls import HOST, Call, CallLog, CallSnapshot, CheckRuns, Sighting
from forge.plan.network import sockets
from forge.plan.values import Key
from forge.probes.exemption import PROBE_PORTS
from forge.threads import in_background, parallel_map
from praxis_frozen import Frozen

_WORKERS = 8
_KILL_S = 2.0
"""How long an engine may need to end a health check that has timed out."""


class _Reading(Frozen):
    """One look into a container. The counts are keyed by the caller's address and the called port."""

    sockets: Collection[sockets.TcpSocket] = ()
    new_packets: Mapping[tuple[str, int], int] = field(default_factory=dict)
    new_connections: Mapping[tuple[str, int], int] = field(default_factory=dict)
    error: str = ""


class _Helper:
    """The helper container beside one run of a service's container. It starts in the background."""

    def __init__(self, engine: Engine, container: ContainerInfo) -> None:
        self.run = run_of(container)
        self.machine = host_peer.addresses(container)
        self.subnets = subnets_of(container)
        self.ports_called_within = host_peer.ports_called_within(engine, container)
        self._table = f"inet forge_watch_{secrets.token_hex(6)}"
        self._shell = nft_image.shell_beside(engine, container.id, at_exit=nft.remove_script(self._table))
        self._counted: dict[str, Mapping[tuple[str, int], int]] = {nft.PACKETS: {}, nft.ACCEPTED: {}}
        self.started = in_background(self._start)

    def _start(self) -> None:
        ports = sockets.listening_ports(sockets.parse_tables(self._shell.run(SOCKET_TABLES)))
        self._shell.run(nft.count_script(self._table, ports, self.machine))

    def read(self) -> _Reading:
        if not self.started.done():
            return _Reading(error="it has just started")
        try:
            self.started.result()
            output = self._shell.run(f"{SOCKET_TABLES}\nnft list table {self._table}")
        except EngineError as error:
            return _Reading(error=error.reason)
        table = sockets.parse_tables(output)
        return _Reading(table, self._growth(output, nft.PACKETS), self._growth(output, nft.ACCEPTED))

    def _growth(self, listing: str, counter: str) -> dict[tuple[str, int], int]:
        before = self._counted[counter]
        self._counted[counter] = nft.counts(listing, counter)
        return {key: count - before.get(key, 0) for key, count in self._counted[counter].items()}

    def close(self) -> None:
        wait([self.started])
        self._shell.close()


class ContainerCallWatch:
    """A `CallWatch` of service containers. It follows their restarts and their changes of address.

    Args:
        ends: The lab's services and clusters. A cluster can only be a caller.
        containers: Returns the lab's containers as they are now.
    """

    def __init__(self, engine: Engine, ends: Collection[Key], containers: Callable[[], Containers]) -> None:
        self._engine = engine
        self._names = {end: links.short_name(end, ends) for end in ends}
        self._containers = containers
        self._helpers: dict[Key, _Helper] = {}
        self._closing: list[Future[None]] = []
        self._last_owners: dict[str, str] = {}
        self._log = CallLog()
        self._clock_lead_s = 0.0

    def start(self) -> None:
        """Start the helpers, and wait until they count. Raises UsageError FG0826."""
        NFT.ensure(self._engine)
        self._clock_lead_s = self._engine.measure_clock()
        containers = self._containers()
        self._last_owners = self._owners(containers)
        self._follow(containers)
        wait([helper.started for helper in self._helpers.values()])

    def read(self) -> CallSnapshot:
        helpers = dict(self._helpers)
        readings = parallel_map(_Helper.read, [*helpers.values()], _WORKERS)
        counted_at = time.time()
        containers = self._containers()
        present_owners = self._owners(containers)
        # A caller that has just exited has lost the address from which its last packets came.
        owners = self._last_owners | present_owners
        self._last_owners = present_owners
        unobserved = self._follow(containers)
        sightings: list[Sighting] = []
        listening = {}
        for (end, helper), reading in zip(helpers.items(), readings, strict=True):
            name = self._names[end]
            sightings += _sightings(name, reading, owners, helper)
            if reading.error:
                unobserved.setdefault(name, reading.error)
            elif name not in unobserved:
                listening[name] = frozenset(sockets.listening_ports(reading.sockets))
        checks = {}
        for end, container in containers:
            form, *_ = container.health_check.get("Test") or ("NONE",)
            if end.kind == "service" and end in self._names and form != "NONE":
                checks[self._names[end]] = check_runs(container, self._clock_lead_s, time.time())
        snapshot = self._log.add(sightings, listening, unobserved)
        return replace(snapshot, check_runs=checks, counted_at=counted_at)

    def close(self) -> None:
        for end in list(self._helpers):
            self._dismiss(end)
        wait(self._closing)

    def _owners(self, containers: Containers) -> dict[str, str]:
        owners: dict[str, str] = {}
        for end, container in containers:
            if end in self._names:
                owners |= {one.address: self._names[end] for one in network_addresses(container)}
        return owners

    def _follow(self, containers: Containers) -> dict[str, str]:
        """Give each running service a helper for its present run. Return why others are not observed now."""
        by_end = dict(containers)
        unobserved = {}
        for end in (one for one in self._names if one.kind == "service"):
            container = by_end.get(end)
            why = _why_unobservable(container)
            if container is None or why:
                self._dismiss(end)
                unobserved[self._names[end]] = why
            elif end not in self._helpers or self._helpers[end].run != run_of(container):
                self._dismiss(end)
                self._helpers[end] = _Helper(self._engine, container)
                unobserved[self._names[end]] = "it has just started"
        return unobserved

    def _dismiss(self, end: Key) -> None:
        if end in self._helpers:
            self._closing.append(in_background(partial(_Helper.close, self._helpers.pop(end))))


def check_runs(container: ContainerInfo, clock_lead_s: float, now: float) -> CheckRuns:
    """Return when the engine has run a container's health check, on this machine's clock."""

    def seconds(setting: str, default: float) -> float:
        return float(container.health_check.get(setting) or 0) / 1e9 or default

    ended = tuple((start - clock_lead_s, end - clock_lead_s) for start, end in container.check_runs)
    pause_s = seconds("Interval", 30.0)
    if container.state.health == "starting" and seconds("StartPeriod", 0.0):
        pause_s = min(pause_s, seconds("StartInterval", 5.0))
    # The pause begins when the last run has ended, or when the container has started.
    last_end = max([(container.started_at or 0.0) - clock_lead_s, *(end for _, end in ended)])
    # An older run would have timed out by now. Podman without systemd makes no run at all.
    oldest = now - seconds("Timeout", 30.0) - _KILL_S
    return CheckRuns(ended, (max(last_end + pause_s, oldest), math.inf))


def _why_unobservable(container: ContainerInfo | None) -> str:
    if container is None:
        return "it has no container on the lab network"
    if not container.is_up:
        return "it is not running"
    if container.network_mode.startswith("container:"):
        return "it uses the network of another container, which its calls are counted for"
    if not any(network_addresses(container)):
        return "it has no network of its own"
    return ""


def _sightings(
    callee: str, reading: _Reading, owners: Mapping[str, str], helper: _Helper
) -> Iterator[Sighting]:
    """Yield the calls in one reading. Containers outside the lab, such as `compose run`, are left out."""

    def caller_at(address: str) -> str | None:
        if address in helper.machine or (address not in owners and is_outside(address, helper.subnets)):
            return HOST
        return owners.get(address)

    for (address, port), count in reading.new_packets.items():
        if count and (caller := caller_at(address)):
            yield Sighting(Call(caller, callee, port), new_packets=count)
    for (address, port), count in reading.new_connections.items():
        if count and (caller := caller_at(address)):
            yield Sighting(Call(caller, callee, port), new_connections=count)
    established = [one for one in sockets.inbound(reading.sockets) if one.state == sockets.ESTABLISHED]
    for one in established:
        is_health_check = one.remote_address in helper.machine and one.remote_port in PROBE_PORTS
        if not is_health_check and (caller := caller_at(one.remote_address)):
            yield Sighting(Call(caller, callee, one.port), open_port=one.remote_port)
    for one in reading.sockets:
        is_from_itself = one.state == sockets.ESTABLISHED and owners.get(one.remote_address) == callee
        if is_from_itself and one.port in helper.ports_called_within:
            yield Sighting(Call(HOST, callee, one.port), open_port=one.remote_port)
