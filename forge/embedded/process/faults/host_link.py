"""Apply network faults to the traffic between one service and programs on this machine.

A fault calls this machine `host`. Its programs reach a service in three ways:

- A port on the machine's localhost already has a relay, which applies the fault.

- A new connection to the service's own address goes to a relay that shares that address (host_front.py).

- An open connection to that address is cut or reset in the service's own socket. It cannot be delayed, so an
  address that Forge gives to a test gets its relay at once, before any fault.
"""

import asyncio
import contextlib
import os
import socket
import time
from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from weakref import WeakSet

from forge.embedded.process.faults.host_front import HostFront
from forge.embedded.process.faults.service_sockets import (
    Ends,
    ServiceSockets,
    admit_only_the_lab,
    disconnect,
    is_from_lab,
    make_unheard,
)
from forge.embedded.process.faults.stalled_traffic import StalledTraffic
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.relays.peer_connection import PeerConnection
from forge.embedded.process.relays.relay import Connection, TcpRelay
from forge.embedded.process.relays.shapers import DIRECT, Route
from forge.embedded.process.relays.udp_relay import PublishedUdpPort

HOST = "machine/host"
"""The name of this machine as a sender or receiver in `links.json`. No service can have it."""

_POLL_S = 0.1
_REMEMBERED_FRONTS = 256
_SHORT_CONNECTION_S = 1.0
"""Seconds that a connection from before a delay fault may stay open before it is reported as unaffected.

A request that was in progress when the fault began normally ends within this time.
"""


class HostLink:
    """Applies faults to the traffic between this machine and one service, across its restarts."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.route = DIRECT
        self._relays: WeakSet[TcpRelay | PublishedUdpPort] = WeakSet()
        self._pid: int | None = None
        self._began_at = 0.0
        self._fronts: dict[Address, HostFront] = {}
        # Closed fronts count too, because a reader of the kernel's table may have seen one a moment ago.
        self.front_inodes: deque[int] = deque(maxlen=_REMEMBERED_FRONTS)
        self._relayed: set[PeerConnection] = set()
        self._cut: dict[Ends, socket.socket] = {}
        self._shared: set[int] = set()  # the inodes of the listeners that were given SO_REUSEPORT
        # The inodes of the sockets that drop packets from outside the lab until they have a front.
        self._held: set[int] = set()
        self._exported: set[Address] = set()  # the addresses that keep a front without a fault
        self._not_listening: set[int] = set()  # the inodes of sockets that are bound to their ports
        # The direct connections that a refusal has yet to reset, or None before it has looked for them.
        self._to_reset: set[Ends] | None = None
        self._stalled = StalledTraffic()
        self.called_at: dict[Address, float] = {}
        """When this machine last connected to each of the service's addresses through a relay."""
        self._error = ""
        self._poll: asyncio.TimerHandle | None = None

    def new_relay(
        self, protocol: str, listen: Sequence[Address], optional: Sequence[str]
    ) -> TcpRelay | PublishedUdpPort:
        """Return a relay from ports of this machine to the service, which applies the current fault."""
        relay: TcpRelay | PublishedUdpPort
        if protocol == "udp":
            relay = PublishedUdpPort(self._loop, listen, optional, lambda _: self.route)
        else:
            relay = TcpRelay(self._loop, listen, optional, lambda _: self.route, self._note_call)
        self._relays.add(relay)
        return relay

    def _note_call(self, client: socket.socket, endpoint: Address) -> None:
        if not is_from_lab(client):
            self.called_at[endpoint] = time.time()

    def connections(self) -> Iterator[Connection]:
        """Yield the open connections from this machine that pass a relay."""
        yield from self._relayed
        for relay in self._relays:
            if isinstance(relay, TcpRelay):
                yield from relay.connections

    def export(self, addresses: Collection[Address]) -> None:
        """Relay this machine's connections to those *addresses* that are the service's own, from now on."""
        is_known = self._exported.issuperset(addresses)
        self._exported.update(addresses)
        if not is_known or self._not_listening:
            self._reconcile()

    def follow(self, route: Route) -> None:
        """Apply the fault in *route* to the traffic between this machine and the service.

        A connection that is already open and has no relay can be cut or reset, but not delayed.
        """
        if route == self.route == DIRECT:
            return
        if route != self.route:
            self._began_at = self._loop.time()
            self._to_reset = None
        self.route = route
        for relay in tuple(self._relays):
            relay.recheck()
        self._reconcile()
        for connection in tuple(self._relayed):
            connection.follow(route)
        self._stalled = StalledTraffic()
        self.note_stalled_traffic()

    def note_stalled_traffic(self) -> None:
        """Count the traffic that a cut has stopped in the kernel since the last call as a use of the route.

        No relay reads such traffic, so no shaper has counted it.
        """
        if not self.route.stalls_streams:
            return
        relayed = [end for connection in self.connections() for end in connection.sockets]
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            listeners = [front.listener for front in self._fronts.values()]
            if self._held and self._pid is not None:
                copies = map(ServiceSockets(self._pid).take, self._held)
                listeners += [stack.enter_context(one) for one in copies if one is not None]
            if self._stalled.has_grown(listeners, relayed, self._cut.values()):
                self.route.count_use()

    def on_start(self, pid: int) -> None:
        self._pid = pid

    def on_exit(self) -> None:
        """Note that the service has exited, and close the relays at its addresses so its next run can bind.

        Connections that a partition has cut keep dropping their packets until the fault ends.
        """
        self.note_stalled_traffic()
        self._pid = None
        self._close_fronts()
        self._to_reset = None
        self._shared.clear()
        self._held.clear()
        self._error = ""

    def before_bind(self, own: socket.socket, port: int) -> None:
        """During a fault, make a TCP socket that the service is binding drop packets from outside the lab.

        Otherwise programs on this machine could connect to it and escape the fault. The socket takes them
        again once a `HostFront` relay, which applies the fault, shares its address. An existing relay on
        *port* is closed first, so that the bind finds the port free.
        """
        is_exported = any(address[1] == port for address in self._exported)
        if (self.route == DIRECT and not is_exported) or own.type != socket.SOCK_STREAM:
            return
        for address in [address for address in self._fronts if address[1] == port]:
            self._fronts.pop(address).close()  # a server that reloads must find its port free
        if self.route == DIRECT:
            self._not_listening.add(os.fstat(own.fileno()).st_ino)
        else:
            admit_only_the_lab(own, is_on=True)
            self._held.add(os.fstat(own.fileno()).st_ino)
        self._reconcile_after(0.0 if port else _POLL_S)

    def before_connect(self, own: socket.socket) -> None:
        """Let a service's socket accept all packets again, because it connects instead of listening.

        During a fault, `before_bind` makes every bound TCP socket drop packets from outside the lab.
        """
        if self._held and (inode := os.fstat(own.fileno()).st_ino) in self._held:
            self._held.discard(inode)
            admit_only_the_lab(own, is_on=False)

    def survey(self, *, is_cut: bool = False) -> dict[str, object]:
        """Return the traffic between this machine and the service that a fault would not affect.

        `udp` lists the service's UDP ports, and `direct` its open connections without a relay, which are left
        out for a cut (*is_cut*). `error` says why the sockets could not be inspected.
        """
        if self._pid is None:
            return {"error": "", "direct": [], "udp": []}
        try:
            sockets = ServiceSockets(self._pid)
        except OSError as error:
            return {"error": _cannot_inspect(error), "direct": [], "udp": []}
        direct = [] if is_cut else list(sockets.direct_connections(sockets.listeners()))
        return {"error": "", "direct": direct, "udp": sockets.udp_ports()}

    def problem(self) -> str:
        """Return why some of this machine's traffic to the service escapes the current fault, or "".

        UDP traffic is not considered here; `survey` lists the service's UDP ports.
        """
        if self.route == DIRECT or self.route.stalls_streams or self._error:
            return self._error
        if self.route.refuses:
            return "it has yet to accept a connection from this machine" if self._to_reset else ""
        if self._loop.time() > self._began_at + _SHORT_CONNECTION_S and self.survey()["direct"]:
            return "a direct connection from this machine was open before the fault, and is not affected"
        return ""

    def _reconcile_after(self, delay_s: float) -> None:
        if self._poll is not None and self._poll.when() <= self._loop.time() + delay_s:
            return
        if self._poll is not None:
            self._poll.cancel()
        self._poll = self._loop.call_later(delay_s, self._reconcile)

    def _reconcile(self) -> None:
        """Apply the current fault to the service's listeners and connections, or undo it if it has ended."""
        if self._poll is not None:
            self._poll.cancel()
            self._poll = None
        self._error = ""
        if not self.route.stalls_streams:
            self._heal_connections()
        if self.route == DIRECT:
            self._close_fronts(keep=self._exported)
        if self._pid is None:
            return
        try:
            sockets = ServiceSockets(self._pid)
            if self.route == DIRECT:
                self._release_listeners(sockets)
                self._relay_exported(sockets)
            else:
                self._impair(sockets)
        except OSError as error:
            self._error = "" if self.route == DIRECT else _cannot_inspect(error)

    def _relay_exported(self, sockets: ServiceSockets) -> None:
        if not self._exported:
            return
        listeners = sockets.listeners()
        self._set_fronts(sockets, {one: listeners[one] for one in listeners.keys() & self._exported})
        self._error = ""  # without a fault, a listener that cannot be relayed works as well
        self._not_listening = {inode for inode in self._not_listening if inode in sockets}
        self._not_listening.difference_update(*listeners.values())
        if self._not_listening:
            self._reconcile_after(_POLL_S)

    def _set_fronts(self, sockets: ServiceSockets, listeners: Mapping[Address, frozenset[int]]) -> None:
        for address, front in tuple(self._fronts.items()):
            if front.inodes != listeners.get(address):
                self._fronts.pop(address).close()
        for address, inodes in listeners.items():
            if address not in self._fronts:
                self._open_front(sockets, address, inodes)
        for front in self._fronts.values():
            front.follow(self.route)

    def _impair(self, sockets: ServiceSockets) -> None:
        listeners = sockets.listeners()
        self._set_fronts(sockets, listeners)
        self._held = {inode for inode in self._held if inode in sockets}
        # A bound socket may not listen yet, and `listen` is not intercepted, so this polls for it.
        is_waiting = bool(self._held.difference(*listeners.values()))
        if self.route.stalls_streams:
            for ends, inode in sockets.direct_connections(listeners).items():
                # A connection in the accept queue has no socket that could be cut until the service accepts
                # it.
                is_waiting |= not inode
                self._cut_connection(sockets, ends, inode)
        if self.route.refuses:
            self._reset_direct_connections(sockets)
        if is_waiting or self._to_reset:
            self._reconcile_after(_POLL_S)

    def _reset_direct_connections(self, sockets: ServiceSockets) -> None:
        """Reset the connections without a relay that were open when a refusal began.

        Later ones from this machine go to a front. One that waits to be accepted has no socket to reset yet.
        """
        inbound = sockets.inbound_connections()
        waiting = set()
        for ends in inbound.keys() if self._to_reset is None else self._to_reset & inbound.keys():
            if not inbound[ends]:
                waiting.add(ends)
            elif own := sockets.take(inbound[ends]):
                with own:
                    if not is_from_lab(own):
                        disconnect(own)
                        self.route.count_refusal()
        self._to_reset = waiting

    def _open_front(self, sockets: ServiceSockets, address: Address, inodes: frozenset[int]) -> None:
        with contextlib.ExitStack() as stack:
            listeners = {}
            for inode in inodes:
                listener = sockets.take(inode)
                if listener is None:
                    self._reconcile_after(_POLL_S)
                    return
                listeners[inode] = stack.enter_context(listener)
                if not listener.getsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT):
                    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
                    self._shared.add(inode)
            try:
                self._fronts[address] = HostFront(
                    listeners[min(inodes)],
                    inodes,
                    self._relayed,
                    lambda: self._reconcile_after(0.0),
                    self._note_call,
                )
            except OSError as error:
                # A listener without SO_REUSEADDR cannot share its address once it has had a client. It can
                # still discard this machine's packets, which is all that a partition needs.
                if not self.route.stalls_streams:
                    self._error = f"its listener on port {address[1]} cannot be relayed: {error.strerror}"
            else:
                self.front_inodes.append(self._fronts[address].own_inode)
                self._fronts[address].follow(self.route)
            must_discard = address not in self._fronts and self.route.stalls_streams
            for listener in listeners.values():
                admit_only_the_lab(listener, is_on=must_discard)
            self._held = self._held | inodes if must_discard else self._held - inodes

    def _cut_connection(self, sockets: ServiceSockets, ends: Ends, inode: int) -> None:
        """Make an open connection without a relay drop its packets.

        A copy of the socket is kept, so that the cut can be undone even after the service has closed it.
        """
        own = self._cut.get(ends) or sockets.take(inode)
        if own is not None:
            self._cut[ends] = own
            admit_only_the_lab(own, is_on=True)
            outbound = self.route.outbound
            make_unheard(own, ends[1], is_on=outbound is not None and outbound.loss == 1)

    def _heal_connections(self) -> None:
        while self._cut:
            (_, client), own = self._cut.popitem()
            with own, contextlib.suppress(OSError):
                make_unheard(own, client, is_on=False)
                admit_only_the_lab(own, is_on=False)

    def _close_fronts(self, keep: Collection[Address] = ()) -> None:
        for address in self._fronts.keys() - keep:
            self._fronts.pop(address).close()

    def _release_listeners(self, sockets: ServiceSockets) -> None:
        with_front = set[int]().union(*(front.inodes for front in self._fronts.values()))
        for inode in (self._shared | self._held) - with_front:
            own = sockets.take(inode)
            if own is None:
                continue
            with own:
                admit_only_the_lab(own, is_on=False)
                if inode in self._shared:
                    own.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 0)
        self._shared &= with_front
        self._held.clear()


def _cannot_inspect(error: OSError) -> str:
    return f"the supervisor cannot inspect its sockets: {error.strerror}"
