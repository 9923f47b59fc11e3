"""Observe who calls the services of an embedded lab.

The supervisor relays the connections between services, and those to a port that it has opened on localhost.
Any other connection is found in the kernel's socket table, and its caller is the service that holds the
client's socket, or else this machine. A direct connection that opens and closes between two looks is missed.
"""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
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
        self._log = CallLog()
        self._last_calls: dict[tuple[str, str, Address], float] = {}
        self._reads: dict[Ends, int] = {}
        if self._names and supervisor.calls() is None:
            why = "the lab's supervisor is not running"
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
        for one in (*self._past(look), *self._relayed(look), *_direct(look, of_supervisor)):
            caller, callee = one.call.caller, one.call.callee
            if callee in self._names and (caller == HOST or caller in self._names):
                call = Call(self._names.get(caller, HOST), self._names[callee], one.call.port)
                sightings.append(replace(one, call=call))
        listening = {self._names[name]: frozenset(ports.values()) for name, ports in look.ports.items()}
        return self._log.add(sightings, listening, unobserved)

    def _past(self, look: _Look) -> Iterator[Sighting]:
        """Yield each call that has a new connection. The supervisor keeps only the last one's time."""
        for caller, callee, endpoint, at in look.report["past"]:
            key = (caller, callee, tuple(endpoint))
            if at > self._last_calls.get(key, self._began):
                self._last_calls[key] = at
                call = Call(caller, callee, look.port(callee, tuple(endpoint)))
                is_as_host = [caller, callee] in look.report.get("localhost", ())
                yield Sighting(call, new_packets=1, new_connections=1, is_as_host=is_as_host)

    def _relayed(self, look: _Look) -> Iterator[Sighting]:
        """Yield each open relayed connection. What the relay has read from its client counts as packets."""
        earlier_reads = self._reads
        self._reads = {}
        counted = zip(look.report["open"], look.report["reads"], strict=True)
        for (caller, callee, endpoint, client, entrance), reads in counted:
            ends = (tuple(client), tuple(entrance))
            self._reads[ends] = reads
            if inode := look.inodes.get(ends):
                # A service may call another at a published port, where it is relayed like this machine.
                is_as_host = caller == HOST
                holder = look.holder(inode) if is_as_host else caller
                call = Call(holder, callee, look.port(callee, tuple(endpoint)))
                new_reads = max(0, reads - earlier_reads.get(ends, 0))
                yield Sighting(call, client[1], new_packets=new_reads, is_as_host=is_as_host)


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


def _direct(look: _Look, of_supervisor: set[int]) -> Iterator[Sighting]:
    """Yield each open connection without a relay."""
    for callee, ports in look.ports.items():
        for (server, client), inode in look.inodes.items():
            client_inode = look.inodes.get((client, server))
            is_accepted = inode in look.sockets[callee] and is_inbound(server, ports)
            if is_accepted and client_inode and client_inode not in of_supervisor:
                call = Call(look.holder(client_inode), callee, look.port(callee, server))
                yield Sighting(call, client[1], is_as_host=True)


def _inodes() -> dict[Ends, int]:
    return {(row.local, row.remote): row.inode for row in socket_table("tcp")}
