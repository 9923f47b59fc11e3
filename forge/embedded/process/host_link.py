"""Apply network faults to the traffic between one service and programs on this machine.

A fault calls this machine `host`. Its programs reach a service in three ways:

- A port on the machine's localhost already has a relay, which applies the fault.

- A new connection to the service's own address goes to a relay that shares that address (host_front.py).

- An open connection to that address is cut in the service's own socket. It cannot be delayed.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections import deque
from collections.abc import Sequence
from weakref import WeakSet

from forge.embedded.process.host_front import HostFront
from forge.embedded.process.peer_connection import PeerConnection
from forge.embedded.process.relay import TcpRelay
from forge.embedded.process.service_sockets import Ends, ServiceSockets, admit_only_the_lab, make_unheard
from forge.embedded.process.shapers import DIRECT, Route
from forge.embedded.process.sockaddr import Address
from forge.embedded.process.udp_relay import PublishedUdpPort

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
        self._error = ""
        self._poll: asyncio.TimerHandle | None = None

    def new_relay(
        self, protocol: str, listen: Sequence[Address], optional: Sequence[str]
    ) -> TcpRelay | PublishedUdpPort:
        """Return a relay from ports of this machine to the service, which applies the current fault."""
        relay_type = PublishedUdpPort if protocol == "udp" else TcpRelay
        relay = relay_type(self._loop, listen, optional, lambda _: self.route)
        self._relays.add(relay)
        return relay

    def follow(self, route: Route) -> None:
        """Apply the delay, loss or cut in *route* to the traffic between this machine and the service.

        A connection that is already open and has no relay can only be cut, not delayed.
        """
        if route == self.route == DIRECT:
            return
        if route != self.route:
            self._began_at = self._loop.time()
        self.route = route
        for relay in tuple(self._relays):
            relay.recheck()
        self._reconcile()
        for connection in tuple(self._relayed):
            connection.follow(route)

    def on_start(self, pid: int) -> None:
        self._pid = pid

    def on_exit(self) -> None:
        """Note that the service has exited, and close the relays at its addresses so its next run can bind.

        Connections that a partition has cut keep dropping their packets until the fault ends.
        """
        self._pid = None
        self._close_fronts()
        self._shared.clear()
        self._held.clear()
        self._error = ""

    def before_bind(self, own: socket.socket, port: int) -> None:
        """During a fault, make a TCP socket that the service is binding drop packets from outside the lab.

        Otherwise programs on this machine could connect to it and escape the fault. The socket takes them
        again once a `HostFront` relay, which applies the fault, shares its address. An existing relay on
        *port* is closed first, so that the bind finds the port free.
        """
        if self.route == DIRECT or own.type != socket.SOCK_STREAM:
            return
        for address in [address for address in self._fronts if address[1] == port]:
            self._fronts.pop(address).close()  # a server that reloads must find its port free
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
            self._close_fronts()
        if self._pid is None:
            return
        try:
            sockets = ServiceSockets(self._pid)
            if self.route == DIRECT:
                self._release_listeners(sockets)
            else:
                self._impair(sockets)
        except OSError as error:
            self._error = "" if self.route == DIRECT else _cannot_inspect(error)

    def _impair(self, sockets: ServiceSockets) -> None:
        listeners = sockets.listeners()
        for address, front in tuple(self._fronts.items()):
            if front.inodes != listeners.get(address):
                self._fronts.pop(address).close()
        for address, inodes in listeners.items():
            if address not in self._fronts:
                self._open_front(sockets, address, inodes)
        for front in self._fronts.values():
            front.follow(self.route)
        self._held = {inode for inode in self._held if inode in sockets}
        # A bound socket may not listen yet, and `listen` is not intercepted, so this polls for it.
        is_waiting = bool(self._held.difference(*listeners.values()))
        if self.route.stalls_streams:
            for ends, inode in sockets.direct_connections(listeners).items():
                # A connection in the accept queue has no socket that could be cut until the service accepts
                # it.
                is_waiting |= not inode
                self._cut_connection(sockets, ends, inode)
        if is_waiting:
            self._reconcile_after(_POLL_S)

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
                    listeners[min(inodes)], inodes, self._relayed, lambda: self._reconcile_after(0.0)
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

    def _close_fronts(self) -> None:
        while self._fronts:
            self._fronts.popitem()[1].close()

    def _release_listeners(self, sockets: ServiceSockets) -> None:
        for inode in self._shared | self._held:
            own = sockets.take(inode)
            if own is None:
                continue
            with own:
                admit_only_the_lab(own, is_on=False)
                if inode in self._shared:
                    own.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 0)
        self._shared.clear()
        self._held.clear()


def _cannot_inspect(error: OSError) -> str:
    return f"the supervisor cannot inspect its sockets: {error.strerror}"
