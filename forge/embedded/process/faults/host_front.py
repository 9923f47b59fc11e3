"""A relay that shares a service's listening address, to impair connections from this machine.

It exists during a fault between the service and `host`, and at an address that Forge has given to a test. A
test connects to a service without asking the
supervisor, so its connection normally has no relay. This relay, the front, shares the listener's address
(SO_REUSEPORT), and the kernel gives it the connections that lack the lab's mark, which is a special TTL. Its
own connections to that address have the mark, and so reach the service.
"""

import asyncio
import contextlib
import os
import socket
from collections.abc import Callable

from forge.embedded.process.faults.service_sockets import steer
from forge.embedded.process.kernel import sockaddr
from forge.embedded.process.relays.peer_connection import PeerConnection
from forge.embedded.process.relays.relay import admit, family_of
from forge.embedded.process.relays.shapers import DIRECT, Route
from forge.probes.exemption import LAB_TTL, mark_as_lab

_BACKLOG = 4096
_ACCEPT_PAUSE_S = 0.1
_TCP_SAVE_SYN, _TCP_SAVED_SYN = 27, 28


class HostFront:
    """Relays this machine's new connections to one address of a service. Raises OSError.

    Args:
        listener: One of the service's listeners at that address. All must have SO_REUSEPORT.
        inodes: The inodes of all of the service's listeners at that address.
        connections: The set to which each relayed connection is added. The connections outlive this relay.
        on_listener_gone: Called when the service turns out to have closed its listener.
        on_call: Called with the socket of each new client, and the service's address.
    """

    def __init__(
        self,
        listener: socket.socket,
        inodes: frozenset[int],
        connections: set[PeerConnection],
        on_listener_gone: Callable[[], None],
        on_call: Callable[[socket.socket, sockaddr.Address], None],
    ) -> None:
        self._on_call = on_call
        self.inodes = inodes
        self._loop = asyncio.get_running_loop()
        self._connections = connections
        self._on_listener_gone = on_listener_gone
        self._endpoint = sockaddr.plain(listener.getsockname())
        self._route = DIRECT
        self._plug: socket.socket | None = None
        self._socket = socket.socket(listener.family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            self._listen_beside(listener)
        except OSError:
            self._socket.close()
            raise
        self.own_inode = os.fstat(self._socket.fileno()).st_ino
        self._loop.add_reader(self._socket, self._accept)

    @property
    def listener(self) -> socket.socket:
        return self._socket

    def _listen_beside(self, listener: socket.socket) -> None:
        front = self._socket
        front.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        front.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        front.setsockopt(socket.IPPROTO_TCP, _TCP_SAVE_SYN, 1)
        if front.family == socket.AF_INET6:
            option = (socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
            front.setsockopt(*option, listener.getsockopt(*option))
        front.bind(listener.getsockname())
        front.listen(_BACKLOG)
        steer(front, len(self.inodes), takes_strangers=True)

    def follow(self, route: Route) -> None:
        """Apply the delay and packet loss of *route* to connections that this relay accepts from now on.

        While the route is cut, the relay keeps its listen backlog full, so that the kernel ignores new
        connection attempts.
        """
        self._route = route
        if route.stalls_streams and self._plug is None:
            self._accept()
            # A backlog of 0 still admits one connection. This socket, the plug, takes that place, so that the
            # kernel ignores further SYNs as a broken network would.
            self._plug = socket.socket(
                family_of(self._endpoint[0]), socket.SOCK_STREAM | socket.SOCK_NONBLOCK
            )
            self._loop.remove_reader(self._socket)
            self._socket.listen(0)
            self._plug.connect_ex(self._endpoint)
        elif not route.stalls_streams and self._plug is not None:
            self._socket.listen(_BACKLOG)
            self._accept()
            self._plug.close()
            self._plug = None
            self._loop.add_reader(self._socket, self._accept)

    def close(self) -> None:
        """Stop listening, so that the service gets all new connections. Relayed connections stay open."""
        with contextlib.suppress(OSError):
            steer(self._socket, len(self.inodes), takes_strangers=False)
        self._accept()
        self._loop.remove_reader(self._socket)
        self._socket.close()
        if self._plug is not None:
            self._plug.close()

    def _accept(self) -> None:
        for _ in range(_BACKLOG):
            try:
                client, peer = self._socket.accept()
            except BlockingIOError, ConnectionError:
                return
            except OSError:  # out of descriptors
                self._loop.remove_reader(self._socket)
                self._loop.call_later(_ACCEPT_PAUSE_S, self._resume)
                return
            try:
                self._relay(client, sockaddr.plain(peer))
            except OSError:
                client.close()

    def _relay(self, client: socket.socket, peer: sockaddr.Address) -> None:
        if self._plug is not None and peer == self._plug.getsockname()[:2]:
            client.close()
            return
        # The kernel gives the front a connection from inside the lab only if the service has closed its
        # listener. Relaying it would connect the front to itself.
        if _has_lab_mark(client):
            client.close()
            self._on_listener_gone()
            return
        self._on_call(client, self._endpoint)
        if not admit(client, self._route):
            return
        server = socket.socket(family_of(self._endpoint[0]))
        mark_as_lab(server)
        connection = PeerConnection(
            self._loop, client, peer, server, self._endpoint, self._connections.discard
        )
        connection.follow(self._route)
        self._connections.add(connection)

    def _resume(self) -> None:
        if self._socket.fileno() >= 0 and self._plug is None:
            self._loop.add_reader(self._socket, self._accept)


def _has_lab_mark(accepted: socket.socket) -> bool:
    """Whether the packet that opened a connection had the TTL that marks the lab's own traffic."""
    packet = accepted.getsockopt(socket.IPPROTO_TCP, _TCP_SAVED_SYN, 512)
    return bool(packet) and packet[8 if packet[0] >> 4 == 4 else 7] == LAB_TTL
