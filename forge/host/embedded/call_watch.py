"""Observe who calls the services of an embedded lab.

The supervisor relays the connections between services, and those to a port that it has opened on localhost.
Any other connection is found in the kernel's socket table, and its caller is the service that holds the
client's socket, or else this machine. A direct connection that opens and closes between two looks is missed.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.faults.service_sockets import Ends, ServiceSockets, is_inbound, socket_descriptors
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.kernel.socket_inodes import socket_table
from forge.errors import ToolMissing
from forge.plan.faults import links
from forge.plan.faults.calls import HOST, Call, CallLog, CallSnapshot, Sighting
from forge.plan.values import Key


@dataclass
class _Look:
    """What the supervisor and the kernel say at one moment.

    Attributes:
        report: The result of `SupervisorClient.calls`.
        inodes: The inode of each TCP socket on this machine, by its local and remote end.
        ports: By service and by the real address of a listener, the port that its program asked for.
    """

    report: Mapping[str, Any]
    inodes: Mapping[Ends, int] = field(default_factory=dict)
    sockets: dict[str, ServiceSockets] = field(default_factory=dict)
    ports: dict[str, dict[Address, int]] = field(default_factory=dict)

    def port(self, service: str, address: Address) -> int:
        return self.ports.get(service, {}).get(address, address[1])

    def holder(self, inode: int) -> str:
        return next((name for name, sockets in self.sockets.items() if inode in sockets), HOST)


class EmbeddedCallWatch:
    """A `CallWatch` of embedded services. Creating it raises ToolMissing FG0795."""

    def __init__(self, supervisor: SupervisorClient, ends: list[Key]) -> None:
        self._supervisor = supervisor
        self._names = {end.name: links.short_name(end, ends) for end in ends if end.kind == "service"}
        self._began = time.time()
        self._log = CallLog(counts_packets=False)
        if self._names and supervisor.calls() is None:
            why = "the lab's supervisor is not running, or an older Forge started it"
            hint = "run `praxis-forge stop`, and then `praxis-forge start`"
            raise ToolMissing(
                "FG0795", "cannot observe the services' calls", why=why, hint=hint, changed=False
            )

    def read(self) -> CallSnapshot:
        before = _inodes()
        look = _Look(self._supervisor.calls() or {"services": {}, "open": [], "past": []})
        unobserved = {}
        for name, label in self._names.items():
            if why := _add_service(look, name):
                unobserved[label] = why
        of_supervisor = (
            {inode for _, inode in socket_descriptors(look.report["pid"])} if look.sockets else set()
        )
        # A socket that was opened or closed meanwhile would seem to belong to no service, and so to `host`.
        look.inodes = dict(before.items() & _inodes().items())
        sightings = []
        for caller, callee, port, open_port in (*self._relayed(look), *_direct(look, of_supervisor)):
            if callee in self._names and (caller == HOST or caller in self._names):
                call = Call(self._names.get(caller, HOST), self._names[callee], port)
                sightings.append(Sighting(call, open_port))
        listening = {self._names[name]: frozenset(ports.values()) for name, ports in look.ports.items()}
        return self._log.add(sightings, listening, unobserved)

    def _relayed(self, look: _Look) -> Iterator[tuple[str, str, int, int | None]]:
        """Yield the caller, callee and port of each relayed call, and its source port if it is open."""
        for caller, callee, endpoint, at in look.report["past"]:
            if at >= self._began:
                yield caller, callee, look.port(callee, tuple(endpoint)), None
        for caller, callee, endpoint, client, entrance in look.report["open"]:
            inode = look.inodes.get((tuple(client), tuple(entrance)))
            # A service may call another at a published port, where it is relayed like this machine.
            if inode:
                holder = look.holder(inode) if caller == HOST else caller
                yield holder, callee, look.port(callee, tuple(endpoint)), client[1]


def _add_service(look: _Look, name: str) -> str:
    """Add a service's sockets and listeners to a look. Return why they cannot be observed, or ""."""
    service = look.report["services"].get(name)
    if service is None:
        return "it is not running on the lab network"
    try:
        sockets = look.sockets[name] = ServiceSockets(service["pid"])
    except OSError as error:
        return f"its sockets cannot be inspected: {error.strerror}"
    if service["unseen"]:
        return str(service["unseen"])
    asked = dict(service["ports"])
    look.ports[name] = {
        address: asked.get(min(inodes), address[1]) for address, inodes in sockets.listeners().items()
    }
    return ""


def _direct(look: _Look, of_supervisor: set[int]) -> Iterator[tuple[str, str, int, int]]:
    """Yield the caller, callee, port and source port of each open connection without a relay."""
    for callee, ports in look.ports.items():
        for (server, client), inode in look.inodes.items():
            client_inode = look.inodes.get((client, server))
            is_accepted = inode in look.sockets[callee] and is_inbound(server, ports)
            if is_accepted and client_inode and client_inode not in of_supervisor:
                yield look.holder(client_inode), callee, look.port(callee, server), client[1]


def _inodes() -> dict[Ends, int]:
    return {(row.local, row.remote): row.inode for row in socket_table("tcp")}
