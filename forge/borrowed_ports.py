"""Lets an embedded lab borrow a localhost port, and give it back when Forge needs that port.

An embedded service that listens on 0.0.0.0 also gets that port on the machine's localhost, although its lab
does not publish it. Such a port is "borrowed". That must not block a published port or a forward of any
embedded lab. So the borrower has an abstract Unix socket named after the port, and gives the port back when a
datagram arrives there.
"""

import contextlib
import os
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

_GIVE_BACK_S = 5.0
_own_claims: dict[str, Callable[[], None]] = {}
"""The `give_back` function for each localhost port that this process has borrowed, by socket name.

`reclaim` calls them directly, because an event loop cannot wait for itself.
"""


class Claim:
    """A marker that this process serves an unpublished port on localhost, and will free it on request.

    *give_back* is called when Forge needs the port, and must free it and call `close`. Creating a Claim may
    raise OSError.
    """

    def __init__(
        self, loop: AbstractEventLoop, port: int, protocol: str, *, give_back: Callable[[], None]
    ) -> None:
        self._loop = loop
        self._name = _name(port, protocol)
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            self._socket.bind(self._name)
        except OSError:
            self._socket.close()
            raise
        _own_claims[self._name] = give_back
        loop.add_reader(self._socket, give_back)

    def close(self) -> None:
        del _own_claims[self._name]
        self._loop.remove_reader(self._socket)
        # Tell every process that waits in `reclaim` that the port is free. `recvfrom` raises an OSError when
        # no request is left.
        with self._socket, contextlib.suppress(OSError):
            while True:
                _, asker = self._socket.recvfrom(1, socket.MSG_DONTWAIT)
                if asker:
                    self._socket.sendto(b"+", socket.MSG_DONTWAIT, asker)


def is_borrowed(port: int, protocol: str = "tcp") -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as asker:
        return asker.connect_ex(_name(port, protocol)) == 0


def reclaim(port: int, protocol: str = "tcp") -> None:
    """Ask an embedded lab that serves an unpublished port on localhost to free it, and wait up to 5 s.

    Does nothing if no lab has borrowed the port. A failure is ignored, because the caller's `bind` then
    fails.
    """
    name = _name(port, protocol)
    if name in _own_claims:
        _own_claims[name]()
        return
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as asker:
        asker.settimeout(_GIVE_BACK_S)
        # An empty name makes Linux choose a free abstract address, to which the borrower can reply.
        asker.bind("")
        asker.sendto(b"?", name)
        asker.recv(1)


def _name(port: int, protocol: str) -> str:
    return f"\0praxis-forge/{os.geteuid()}/borrowed/{protocol}/{port}"
