"""The relay that carries one service's TCP connections to one port of another."""

import asyncio
import contextlib
import errno
import os
import select
import socket

from forge.embedded.process.kernel.socket_inodes import has_listener
from forge.embedded.process.relays.peer_connection import PeerConnection, Side
from forge.embedded.process.relays.relay import Address, admit, family_of, open_listener
from forge.embedded.process.relays.shapers import DIRECT, Route
from forge.probes.exemption import mark_as_lab

WILDCARDS = ("0.0.0.0", "::", "::ffff:0.0.0.0")  # noqa: S104 - compared, not bound
_BACKLOG = 4096
_ACCEPT_PAUSE_S = 0.1
# A client that has not completed its handshake after this many seconds has given up, as HAProxy's health
# check does.
_HANDSHAKE_S = 1.0
_LISTENER_POLL_S = 0.2
# With default settings, Linux stops resending a connection's SYN within this many seconds.
_LAST_SYN_S = 130.0
_IP_BIND_ADDRESS_NO_PORT = 24


class PeerRelay:
    """A TCP relay that carries one service's connections to another service's *endpoint*.

    It connects from the address *source*, and listens on the endpoint's IP address, so a client sees only
    another port. While its route is cut or the server is down, its backlog is kept full, so the kernel
    ignores new connections as a broken network would. After the server restarts, the backlog stays full until
    the server listens, for at most 130 seconds. Otherwise a waiting client would connect before the server is
    ready.

    Creating it raises OSError.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, source: str, endpoint: Address) -> None:
        self._loop = loop
        self._source = source
        self._endpoint = endpoint
        self._route = DIRECT
        self._listener = open_listener(endpoint[0], 0)
        self._address: Address = self._listener.getsockname()[:2]
        self._family = family_of(endpoint[0])
        self._listener.listen(_BACKLOG)
        self._plug: socket.socket | None = None
        self._dialed: dict[int, socket.socket] = {}  # by the port of the client that has yet to be accepted
        self._connections: set[PeerConnection] = set()
        self._is_server_down = False
        self._listener_poll: asyncio.TimerHandle | None = None  # while the server runs, but does not listen
        loop.add_reader(self._listener, self._accept)

    @property
    def connections(self) -> tuple[PeerConnection, ...]:
        return tuple(self._connections)

    def connect(self, client: socket.socket) -> int:
        """Begin to connect a service's socket to this relay, and return the error number for its `connect`.

        The result is ECONNREFUSED if the server is reachable but does not listen, or the route refuses.
        """
        if self._route.refuses:
            self._route.count_refusal()
            return errno.ECONNREFUSED
        if self._listener_poll is not None and not self._route.stalls_streams:
            if not has_listener(self._endpoint):
                return errno.ECONNREFUSED
            self._set_server(is_down=False)
        server = None
        # The server is dialled before the client is connected. A closed port then refuses the client, instead
        # of accepting and resetting it.
        if self._plug is None:
            server = self._dial()
            if server is None:
                return errno.ECONNREFUSED
        code = begin_connect(client, self._address)
        if server is not None and code in (0, errno.EINPROGRESS):
            self._keep_for(client.getsockname()[1], server)
        elif server is not None:
            server.close()
        return code

    def follow(self, route: Route) -> None:
        """Apply the delay, loss, cut or refusal in *route* to open and new connections. Raises OSError."""
        is_unreachable = route.stalls_streams or self._is_server_down
        if is_unreachable and self._plug is None:
            self._accept()
            # A backlog of 0 still admits one connection. This socket, the plug, takes that place, so that the
            # kernel ignores further SYNs.
            self._plug = socket.socket(self._family)
            self._plug.settimeout(0)
            self._loop.remove_reader(self._listener)
            self._listener.listen(0)
            self._plug.connect_ex(self._address)
        self._route = route
        for connection in tuple(self._connections):
            connection.follow(route)
        if not is_unreachable and self._plug is not None:
            self._listener.listen(_BACKLOG)
            self._accept()
            self._plug.close()
            self._plug = None
            self._loop.add_reader(self._listener, self._accept)

    def on_exit(self, side: Side) -> None:
        """Note that the client or server service has exited, so that its connections end or become half-open.

        While the server is down, new connections get no answer.
        """
        if side is Side.SERVER:
            self._set_server(is_down=True)
        for connection in tuple(self._connections):
            connection.on_exit(side)

    def on_start(self, side: Side) -> None:
        """Note that the service at one end runs again."""
        if side is Side.SERVER and self._listener_poll is None:
            self._await_listener(self._loop.time() + _LAST_SYN_S)
        for connection in self._connections:
            connection.on_start()

    def close(self) -> None:
        if self._listener_poll is not None:
            self._listener_poll.cancel()
        self._loop.remove_reader(self._listener)
        for one in (self._listener, self._plug, *self._dialed.values()):
            if one is not None:
                one.close()
        for connection in tuple(self._connections):
            connection.reset()

    def _keep_for(self, client_port: int, server: socket.socket) -> None:
        """Hold the upstream socket *server* until the relay accepts the client from *client_port*.

        The socket is closed if that client has not connected within a second.
        """

        def expire() -> None:
            if self._dialed.get(client_port) is server:
                self._dialed.pop(client_port).close()

        if client_port in self._dialed:
            self._dialed[client_port].close()
        self._dialed[client_port] = server
        self._accept_one()  # on loopback, the handshake is normally over when `connect` returns
        if client_port in self._dialed:
            self._loop.call_later(_HANDSHAKE_S, expire)

    def _await_listener(self, deadline: float) -> None:
        if self._loop.time() >= deadline or has_listener(self._endpoint):
            self._set_server(is_down=False)
        else:
            self._listener_poll = self._loop.call_later(_LISTENER_POLL_S, self._await_listener, deadline)

    def _set_server(self, *, is_down: bool) -> None:
        if self._listener_poll is not None:
            self._listener_poll.cancel()
            self._listener_poll = None
        self._is_server_down = is_down
        self.follow(self._route)

    def _dial(self) -> socket.socket | None:
        """Return a new socket that connects to the endpoint, or None if it is refused.

        On loopback, a refusal is known at once.
        """
        server = self._new_socket()
        code = server.connect_ex(self._endpoint)
        outcome = select.poll()
        outcome.register(server, select.POLLERR)
        if code in (0, errno.EINPROGRESS) and not outcome.poll(0):
            return server
        server.close()
        return None

    def _new_socket(self) -> socket.socket:
        server = socket.socket(self._family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        bind_source(server, self._source)
        mark_as_lab(server)
        return server

    def _accept(self) -> None:
        while self._accept_one():
            pass

    def _accept_one(self) -> bool:
        """Relay the next waiting client. Returns False if there is none to accept."""
        try:
            client, peer = self._listener.accept()
        except BlockingIOError, ConnectionError:
            return False
        except OSError:  # out of descriptors
            self._loop.remove_reader(self._listener)
            self._loop.call_later(_ACCEPT_PAUSE_S, self._resume)
            return False
        if self._plug is not None and peer == self._plug.getsockname():
            client.close()
            return True
        if not admit(client, self._route):
            return True
        try:
            server = self._dialed.pop(peer[1], None) or self._new_socket()
        except OSError:
            client.close()
            return True
        connection = PeerConnection(
            self._loop, client, peer, server, self._endpoint, self._connections.discard
        )
        connection.follow(self._route)
        self._connections.add(connection)
        return True

    def _resume(self) -> None:
        if self._listener.fileno() >= 0 and self._plug is None:
            self._loop.add_reader(self._listener, self._accept)


def begin_connect(client: socket.socket, address: Address) -> int:
    """Connect another process's socket without waiting, and return the error number."""
    if not os.get_blocking(client.fileno()):
        return client.connect_ex(in_family(client, address))
    # A blocking connect would stall the supervisor. The socket's owner shares this flag, but it is waiting
    # for our answer and cannot notice the change.
    os.set_blocking(client.fileno(), False)
    try:
        return client.connect_ex(in_family(client, address))
    finally:
        os.set_blocking(client.fileno(), True)


def bind_source(client: socket.socket, source: str) -> None:
    """Bind a socket to the address *source* without choosing a port, unless it is already bound."""
    with contextlib.suppress(OSError):  # it has a port
        client.setsockopt(socket.IPPROTO_IP, _IP_BIND_ADDRESS_NO_PORT, 1)
        client.bind(in_family(client, (source, 0)))


def is_wildcard(user: socket.socket) -> bool:
    return user.getsockname()[0] in WILDCARDS


def in_family(user: socket.socket, address: Address) -> Address:
    """Return *address* in the form that this socket needs: IPv4-mapped for an IPv6 socket."""
    return (
        (f"::ffff:{address[0]}", address[1])
        if user.family == socket.AF_INET6 and ":" not in address[0]
        else address
    )
