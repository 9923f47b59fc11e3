"""A UDP relay that pins each client to one endpoint.

Each client gets its own upstream socket so that replies can be routed back. As in conntrack, it expires after
30 idle seconds. Datagrams are dropped when a buffer is full.
"""

import asyncio
import contextlib
import errno
import socket
from collections.abc import Callable, Sequence

from forge.embedded.process.relays.relay import family_of
from forge.embedded.process.relays.shapers import DIRECT, Route, Shaper

type Address = tuple[str, int]
_IDLE_S = 30.0
_MAX_CLIENTS = 4096
_DATAGRAM = 65_535
_BATCH = 64
_MAX_DELAYED = 10_000
"""The most datagrams of one client that may wait out a link's delay. Further ones are dropped."""


class UdpRelay:
    """A UDP relay on one address. It listens only while it has endpoints.

    *route* returns the shapers that delay or drop a client's datagrams. The endpoints see them come from the
    address *source*, if it is given.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        listen: Address,
        route: Callable[[Address], Route] = lambda _: DIRECT,
        source: str = "",
    ) -> None:
        self.source = source
        self._route = route
        self._loop = loop
        self._listen = listen
        self._socket: socket.socket | None = None
        self._endpoints: tuple[Address, ...] = ()
        self._clients: dict[Address, _UdpSession] = {}
        self._turn = 0

    @property
    def address(self) -> Address:
        """The address on which the relay listens, with the port that the kernel chose."""
        return self._listen if self._socket is None else self._socket.getsockname()[:2]

    def set_endpoints(self, endpoints: Sequence[Address]) -> None:
        """Replace the endpoints and reassign clients of removed ones. Raises OSError if binding fails."""
        self._endpoints = tuple(endpoints)
        for client in list(self._clients.values()):
            if client.endpoint not in self._endpoints:
                client.close()
        if not endpoints:
            self._close()
        elif self._socket is None:
            self._socket = self._open()
            self._loop.add_reader(self._socket, self._on_datagram)

    def has_address(self, address: Address) -> bool:
        """Whether *address* is the relay's own: its listener, or one of its sockets towards an endpoint."""
        return address == self.address or any(client.local == address for client in self._clients.values())

    def recheck(self) -> None:
        """Look up each known client's route again, so that changed delays and loss apply to it."""
        for address, client in self._clients.items():
            client.route = self._route(address)

    def close(self) -> None:
        self.set_endpoints(())

    def _open(self) -> socket.socket:
        one = socket.socket(family_of(self._listen[0]), socket.SOCK_DGRAM)
        try:
            one.settimeout(0)
            one.bind(self._listen)
        except OSError:
            one.close()
            raise
        return one

    def _close(self) -> None:
        if self._socket is not None:
            self._loop.remove_reader(self._socket)
            self._socket.close()
            self._socket = None

    def _on_datagram(self) -> None:
        for _ in range(_BATCH):
            if self._socket is None:
                return
            try:
                data, address = self._socket.recvfrom(_DATAGRAM)
            except OSError:  # drained, or an ICMP error for an earlier reply
                return
            client = self._clients.get(address) or self._open_session(address)
            if client is not None:
                client.send(data)

    def _open_session(self, address: Address) -> _UdpSession | None:
        if len(self._clients) >= _MAX_CLIENTS:
            return None
        self._turn += 1
        endpoint = self._endpoints[self._turn % len(self._endpoints)]
        try:
            client = _UdpSession(self, self._loop, address, endpoint)
        except OSError:
            return None
        client.route = self._route(address)
        self._clients[address] = client
        return client

    def send_reply(self, data: bytes, client: Address) -> None:
        """Forward an endpoint's reply to its client."""
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.sendto(data, client)

    def forget(self, client: Address) -> None:
        self._clients.pop(client, None)


class PublishedUdpPort:
    """UDP relays on several addresses, with the interface of `TcpRelay`."""

    listening: tuple[Address, ...] = ()
    """The TCP addresses that are bound: always none, because this port is UDP."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        listen: Sequence[Address],
        optional: Sequence[str],
        route: Callable[[Address], Route] = lambda _: DIRECT,
    ) -> None:
        self._relays = {address: UdpRelay(loop, address, route) for address in listen}
        self._optional = optional

    def recheck(self) -> None:
        for relay in self._relays.values():
            relay.recheck()

    def set_endpoints(self, endpoints: Sequence[Address]) -> None:
        for (address, port), relay in self._relays.items():
            try:
                relay.set_endpoints(endpoints)
            except OSError as error:
                if error.errno != errno.EADDRNOTAVAIL or address not in self._optional:
                    self.close()
                    raise OSError(error.errno, error.strerror, f"{address}:{port}/udp") from None

    def close(self) -> None:
        self.set_endpoints(())


class _UdpSession:
    """One client's upstream socket and idle timer."""

    def __init__(
        self, relay: UdpRelay, loop: asyncio.AbstractEventLoop, address: Address, endpoint: Address
    ) -> None:
        self.endpoint = endpoint
        self.route = DIRECT
        self._delayed = 0
        self._relay = relay
        self._loop = loop
        self._address = address
        self._socket = socket.socket(family_of(endpoint[0]), socket.SOCK_DGRAM)
        self._socket.settimeout(0)
        try:
            self._socket.bind((relay.source, 0))
            self._socket.connect(endpoint)
        except OSError:
            self._socket.close()
            raise
        self.local: Address = self._socket.getsockname()[:2]
        loop.add_reader(self._socket, self._on_reply)
        self._active_at = loop.time()
        self._timer = loop.call_later(_IDLE_S, self._check_idle)

    def send(self, data: bytes) -> None:
        self._active_at = self._loop.time()
        self._carry(self.route.inbound, data, self._socket.send)

    def _carry(self, shaper: Shaper | None, data: bytes, send: Callable[[bytes], object]) -> None:
        def deliver() -> None:
            self._delayed -= 1
            with contextlib.suppress(OSError):
                send(data)

        if shaper is None:
            self._delayed += 1
            deliver()
        elif self._delayed < _MAX_DELAYED and (due := shaper.datagram_arrival(len(data), self._loop.time())):
            self._delayed += 1
            self._active_at = due
            self._loop.call_at(due, deliver)

    def close(self) -> None:
        self._timer.cancel()
        self._loop.remove_reader(self._socket)
        self._socket.close()
        self._relay.forget(self._address)

    def _on_reply(self) -> None:
        self._active_at = self._loop.time()
        try:
            data = self._socket.recv(_DATAGRAM)
        except OSError:
            return
        self._carry(self.route.outbound, data, lambda reply: self._relay.send_reply(reply, self._address))

    def _check_idle(self) -> None:
        left_s = self._active_at + _IDLE_S - self._loop.time()
        if left_s <= 0:
            self.close()
        else:
            self._timer = self._loop.call_later(left_s, self._check_idle)
