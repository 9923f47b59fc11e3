"""A name server that answers for the lab, and passes every other query unchanged to the machine's."""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Sequence

from forge.embedded.process.hosts import LOCALHOST, Names
from forge.embedded.process.kernel.sockaddr import Address

_DATAGRAM = 65_535
_UPSTREAM_S = 30.0  # the longest timeout that resolv.conf allows
_MAX_PENDING = 512


class NameServer:
    """A DNS server that answers for the lab's names, and forwards other queries.

    Raises OSError.

    Args:
        search: The domains that its clients may append to a name.
    """

    def __init__(self, names: Callable[[], Names], upstream: Address, search: Sequence[str]) -> None:
        # This import is slow, and many labs never look up a name.
        from forge.embedded.process import dns_answers

        self._answers = dns_answers
        self._names = names
        self._upstream = upstream
        self._search = search
        self._loop = asyncio.get_running_loop()
        self._pending: dict[socket.socket, asyncio.TimerHandle] = {}
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.settimeout(0)
        self._socket.bind((LOCALHOST, 0))
        self.address: Address = self._socket.getsockname()
        self._loop.add_reader(self._socket, self._on_query)

    def close(self) -> None:
        for upstream in tuple(self._pending):
            self._end(upstream)
        self._loop.remove_reader(self._socket)
        self._socket.close()

    def _on_query(self) -> None:
        try:
            query, client = self._socket.recvfrom(_DATAGRAM)
        except OSError:
            return
        response = self._answers.answer(query, self._names(), self._search)
        if response is None:
            try:
                self._forward(query, client)
            except OSError:
                response = self._answers.failure(query)
        self._reply(response, client)

    def _forward(self, query: bytes, client: Address) -> None:
        if len(self._pending) >= _MAX_PENDING:
            self._end(next(iter(self._pending)))
        family, _, _, _, address = socket.getaddrinfo(*self._upstream, flags=socket.AI_NUMERICHOST)[0]
        upstream = socket.socket(family, socket.SOCK_DGRAM)
        try:
            upstream.settimeout(0)
            upstream.connect(address)
            upstream.send(query)
        except OSError:
            upstream.close()
            raise
        self._pending[upstream] = self._loop.call_later(_UPSTREAM_S, self._end, upstream)
        self._loop.add_reader(upstream, self._on_response, upstream, query, client)

    def _on_response(self, upstream: socket.socket, query: bytes, client: Address) -> None:
        try:
            self._reply(upstream.recv(_DATAGRAM), client)
        except OSError:
            self._reply(self._answers.failure(query), client)
        self._end(upstream)

    def _end(self, upstream: socket.socket) -> None:
        self._pending.pop(upstream).cancel()
        self._loop.remove_reader(upstream)
        upstream.close()

    def _reply(self, response: bytes | None, client: Address) -> None:
        if response is not None:
            with contextlib.suppress(OSError):
                self._socket.sendto(response, client)
