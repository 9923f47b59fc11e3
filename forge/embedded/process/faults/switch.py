"""Apply network delays, packet loss, partitions and refusals between the services of one supervisor.

All processes share the loopback interface, so the kernel cannot tell which service sent a packet. Instead,
the supervisor intercepts a service's `connect` and send calls (network.py). A TCP connection to another
service always goes through a relay, so that a later fault reaches it. A datagram for an impaired peer is
dropped, or sent later on the service's behalf. The peer still sees the sender's own address.
"""

import asyncio
import contextlib
import itertools
import json
import logging
import socket
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from forge.embedded.process.faults.datagrams import Datagrams
from forge.embedded.process.faults.host_link import HOST, HostLink
from forge.embedded.process.faults.sessions import OwnedSockets
from forge.embedded.process.kernel import procfs
from forge.embedded.process.kernel.sockaddr import plain
from forge.embedded.process.kernel.socket_calls import Address, Message, SocketCall
from forge.embedded.process.kernel.socket_inodes import localhost_listeners
from forge.embedded.process.listeners import Target
from forge.embedded.process.relays.peer_connection import Side
from forge.embedded.process.relays.peer_relay import WILDCARDS, PeerRelay, begin_connect, bind_source
from forge.embedded.process.relays.relay import Connection
from forge.embedded.process.relays.shapers import DIRECT, Route, Shaper
from forge.embedded.process.spec import ProcessSpec

log = logging.getLogger(__name__)

type Paths = Mapping[str, Mapping[str, Mapping[str, float]]]
"""The impairments between services: the fields of a `Shaper`, by sender and then by receiver."""

_HOST = "127.0.0.1"
_HOST_6 = "::1"
_OWNER_S = 1.0


@dataclass(slots=True)
class _Member:
    """A running service. `unseen` says why some of its traffic bypasses links and faults, if any does."""

    pid: int
    unseen: str = ""
    localhost_ports: dict[int, float] = field(default_factory=dict)  # when it last connected to each
    published_ports: Mapping[int, int] = field(default_factory=dict)  # its own port behind each


class Switch:
    """Applies delays, loss and cuts to the traffic between services.

    They are listed in the JSON file *wanted*, which is read at the start and on `reload`.
    """

    def __init__(self, wanted: Path) -> None:
        self._wanted = wanted
        self._loop = asyncio.get_running_loop()
        self._paths: Paths = {}
        self._shapers: dict[tuple[str, str], Shaper] = {}
        self._names: dict[str, str] = {}  # by address
        self._addresses: dict[str, str] = {}  # by name
        self._members: dict[str, _Member] = {}
        # By service, why the traffic of a command in it has bypassed the current impairments.
        self._escapes: dict[str, str] = {}
        self._relays: dict[tuple[str, str, str, Address], PeerRelay] = {}
        self._used: dict[tuple[str, str], float] = {}  # when a connection or a datagram last took a route
        self._refused: dict[tuple[str, str], float] = {}  # when a connection was last found refused
        self._called: dict[
            tuple[str, str, Address], float
        ] = {}  # when a service last connected to an endpoint
        self._datagrams = Datagrams(self._use_route, self._receiver_at)
        self._owners: dict[Address, str | None] = {}
        self._host_links: dict[str, HostLink] = {}
        self.reload()

    def host_link(self, name: str) -> HostLink:
        """Return the `HostLink` between this machine and a service, creating it if needed."""
        if name not in self._host_links:
            self._host_links[name] = HostLink()
            self._host_links[name].follow(self._route(HOST, name))
        return self._host_links[name]

    def front_inodes(self) -> list[int]:
        """Return the socket inodes of recent `HostFront` relays, which share a service's listening address.

        Such relays exist during a fault between a service and this machine.
        """
        return [inode for link in self._host_links.values() for inode in link.front_inodes]

    def host_survey(self, name: str, *, is_cut: bool) -> dict[str, object]:
        """Return the traffic between a service and this machine that a fault would not affect.

        That is the result of `HostLink.survey`, plus `reached`: the machine's ports to which the service has
        connected. If the supervisor cannot intercept all of the service's socket calls, the result has only
        `error`, with the reason.
        """
        member = self._members.get(name)
        if member is not None and member.unseen:
            return {"error": member.unseen}
        return self.host_link(name).survey(is_cut=is_cut) | {
            "reached": sorted(member.localhost_ports) if member else []
        }

    def attach(self, spec: ProcessSpec, pid: int, unseen: str) -> None:
        """Note that a service has started.

        *unseen* says why its socket calls are not intercepted, or is empty.
        """
        self._names[str(spec.address)] = spec.name
        self._addresses[spec.name] = str(spec.address)
        for relay, side in self._relays_of(spec.name):
            relay.on_start(side)
        published = {forward.port: forward.container for forward in spec.publish}
        self._members[spec.name] = _Member(pid, unseen, published_ports=published)
        self.host_link(spec.name).on_start(pid)

    def note_unseen(self, name: str, why: str, *, is_command: bool) -> None:
        """Record that some traffic of a service bypasses its links and faults, for the reason *why*.

        *is_command* means that a command or probe in the service sent it, not the service's program. That is
        recorded only while a delay, loss or cut applies to the service.
        """
        if not is_command and name in self._members:
            self._members[name].unseen = why
        elif is_command and any(name in pair for pair in self._shapers):
            self._escapes[name] = f"a command that ran in it escaped: {why}"

    def note_bypass(self, name: str, port: int) -> None:
        """Record that a service has connected to the machine's localhost, which bypasses all links."""
        if name in self._members:
            self._members[name].localhost_ports[port] = time.time()

    def detach(self, name: str) -> None:
        """Note that a service has exited. Its address and its impairments are kept for its next run."""
        self._members.pop(name, None)
        self.host_link(name).on_exit()
        for relay, side in self._relays_of(name):
            # Making the port silent needs a new socket. If no descriptor is free, connections are refused
            # instead.
            with contextlib.suppress(OSError):
                relay.on_exit(side)

    def _relays_of(self, name: str) -> Iterator[tuple[PeerRelay, Side]]:
        for (sender, receiver, _, _), relay in self._relays.items():
            if name in (sender, receiver):
                yield relay, Side.CLIENT if name == sender else Side.SERVER

    def forget(self, name: str) -> None:
        """Release the relays of a service that is removed."""
        self._names = {address: known for address, known in self._names.items() if known != name}
        for key in [key for key in self._relays if key[1] == name]:
            self._relays.pop(key).close()
        self._datagrams.forget(name)
        if name in self._host_links:
            self._host_links.pop(name).follow(DIRECT)

    def reload(self) -> None:
        """Reread the JSON file of delays, loss and cuts, and apply it to new and open connections.

        A link whose settings are unchanged keeps its queue of delayed traffic. An invalid file is logged and
        ignored.
        """
        try:
            paths = json.loads(procfs.read(str(self._wanted)) or b"{}")
            shapers = {}
            for sender, receivers in paths.items():
                for receiver, settings in receivers.items():
                    shaper = Shaper(**settings)
                    before = self._shapers.get((sender, receiver), shaper)
                    shapers[sender, receiver] = before if before == shaper else shaper
        except ValueError, TypeError, AttributeError:
            log.exception("links not loaded")
            return
        self._collect_counts()
        if paths != self._paths:
            self._escapes.clear()
        self._paths = paths
        self._shapers = shapers
        for (sender, receiver, _, _), relay in self._relays.items():
            if relay.connections:
                self._use_route(sender, receiver)
            relay.follow(self._route(sender, receiver))
        self._datagrams.recheck()
        for name, link in self._host_links.items():
            link.follow(self._route(HOST, name))

    def report(self) -> dict[str, object]:
        """Return the delays, loss and cuts in effect between services, and the traffic that escapes them.

        `paths` has their settings. `used` has the time at which each pair of services last connected, sent a
        datagram, or had a connection open while the settings were reread. For a service and this machine, it
        is when their traffic was last found to have met a fault. `refused` is the same for reset and refused
        connections, by caller and callee. `published` has each service's ports on this machine.
        `unseen` says, by service, why some traffic is not intercepted. `localhost` lists the connections
        between services that went through the machine's localhost. `host` says, by service, why traffic from
        this machine escapes a fault.
        """
        self._collect_counts()
        unseen = {name: member.unseen for name, member in self._members.items() if member.unseen}
        return {
            "paths": self._paths,
            "used": [(*pair, at) for pair, at in self._used.items()],
            "refused": [(*pair, at) for pair, at in self._refused.items()],
            "published": {name: list(member.published_ports) for name, member in self._members.items()},
            "unseen": self._escapes | unseen,
            "localhost": self._localhost_connections(),
            "host": {name: link.problem() for name, link in self._host_links.items()},
        }

    def _collect_counts(self) -> None:
        """Turn the shapers' counts into times, which tell one fault's traffic from an earlier one's."""
        for link in self._host_links.values():
            link.note_stalled_traffic()
        for pair, shaper in self._shapers.items():
            if shaper.refusals:
                self._refused[pair] = time.time()
            if shaper.uses and HOST in pair:
                self._used[pair] = time.time()
            shaper.refusals = 0
            shaper.uses = 0

    def calls(self) -> dict[str, Any]:
        """Return the running services, and the TCP connections to them that the supervisor has seen.

        `open` has (caller, callee, endpoint, client's address, relay's address) for each relayed connection.
        `reads` has, in the same order, how many times data has come from each client.
        `past` has (caller, callee, endpoint, time) for the last connection of each caller to an endpoint.
        `localhost` has the callers and callees among those that use a port of this machine.
        """
        past = [(*call, at) for call, at in self._called.items()]
        relayed: list[tuple[str, str, Connection]] = []
        for (sender, receiver, _, _), relay in self._relays.items():
            relayed += [(sender, receiver, one) for one in relay.connections]
        for name, link in self._host_links.items():
            relayed += [(HOST, name, one) for one in link.connections()]
            past += [(HOST, name, endpoint, at) for endpoint, at in link.called_at.items()]
        at_localhost = self._localhost_connections()
        for sender, receiver, port in at_localhost:
            endpoint = (self._addresses[receiver], self._members[receiver].published_ports.get(port, port))
            past.append((sender, receiver, endpoint, self._members[sender].localhost_ports[port]))
        return {
            "services": {name: {"pid": one.pid, "unseen": one.unseen} for name, one in self._members.items()},
            "open": [
                (caller, callee, one.endpoint, plain(one.peer), plain(one.sockets[0].getsockname()))
                for caller, callee, one in relayed
            ],
            "reads": [one.client_reads for _, _, one in relayed],
            "past": past,
            "localhost": [(sender, receiver) for sender, receiver, _ in at_localhost],
        }

    def _route(self, sender: str, receiver: str) -> Route:
        return Route(self._shapers.get((sender, receiver)), self._shapers.get((receiver, sender)))

    def _use_route(self, sender: str, receiver: str) -> Route:
        self._used[sender, receiver] = time.time()
        return self._route(sender, receiver)

    def send(self, sender: str, call: SocketCall, messages: Sequence[Message]) -> bool:
        """Handle a service's intercepted send of a datagram, and return whether the call was answered."""
        return self._datagrams.send(sender, self._addresses[sender], call, messages)

    def connect(
        self, sender: str, client: socket.socket, target: Target, report: Callable[[str], None]
    ) -> int | None:
        """Begin a service's connection to another service through a relay, and return the errno or 0.

        Returns None if the caller must connect without a relay: the target is no service or is the sender
        itself, or the socket is UDP with a fixed port. In the last case *report* is told that the traffic
        bypasses faults.
        """
        endpoint = target.address
        receiver = self._names.get(target.localhost_of or endpoint[0])
        if receiver is None:
            return None
        bound = client.getsockname()[0]
        # Servers trust a client of localhost by its address, as Redis's protected mode does.
        source = _lab_address(bound) or (_HOST if target.localhost_of else self._addresses[sender])
        if endpoint[0] == _HOST_6:
            source = _HOST_6
        if bound in WILDCARDS:
            bind_source(client, source)
        if receiver == sender:
            return None
        if client.type == socket.SOCK_DGRAM:
            # The peer may send its datagrams straight to that well-known port. A socket that is connected to
            # a relay would not receive them.
            if _has_fixed_port(client):
                report("it has connected a UDP socket with a fixed port to another service")
                return None
            return begin_connect(client, self._datagrams.relay(sender, source, receiver, endpoint).address)
        self._use_route(sender, receiver)
        self._called[sender, receiver, endpoint] = time.time()
        return self._relay(sender, receiver, source, endpoint).connect(client)

    def _relay(self, sender: str, receiver: str, source: str, endpoint: Address) -> PeerRelay:
        key = (sender, receiver, source, endpoint)
        if key not in self._relays:
            self._relays[key] = PeerRelay(self._loop, source, endpoint)
            self._relays[key].follow(self._route(sender, receiver))
            if receiver not in self._members:
                self._relays[key].on_exit(Side.SERVER)
        return self._relays[key]

    def _receiver_at(self, address: Address) -> str | None:
        if address[0] in (_HOST, _HOST_6) and self._shapers:
            return self._owner(address)
        return self._names.get(address[0])

    def _localhost_connections(self) -> list[tuple[str, str, int]]:
        """Return (sender, receiver, port) for services that have bypassed their link through localhost."""
        if not any(member.localhost_ports for member in self._members.values()):
            return []
        listeners = localhost_listeners()
        sockets = {name: OwnedSockets([member.pid]) for name, member in self._members.items()}
        found = []
        for sender, receiver in itertools.permutations(self._members, 2):
            for port in self._members[sender].localhost_ports.keys() & listeners.keys():
                if port in self._members[receiver].published_ports or sockets[receiver].has_any(
                    listeners[port]
                ):
                    found.append((sender, receiver, port))
        return found

    def _owner(self, address: Address) -> str | None:
        """Return the name of the service with the UDP socket at this port of localhost, or None."""
        if address not in self._owners:
            tables: dict[str, list[str]] = {}
            self._owners[address] = None
            self._loop.call_later(_OWNER_S, self._owners.pop, address)
            for name, member in self._members.items():
                if OwnedSockets([member.pid], tables).has("udp", address, (address[0], 1)):
                    self._owners[address] = name
                    break
        return self._owners[address]


def _lab_address(bound: str) -> str:
    address = bound.removeprefix("::ffff:")
    return address if address.startswith("127.") and address != _HOST else ""


def _has_fixed_port(client: socket.socket) -> bool:
    lowest = procfs.read("/proc/sys/net/ipv4/ip_local_port_range").split()[:1] or [b"32768"]
    port: int = client.getsockname()[1]
    return 0 < port < int(lowest[0])
