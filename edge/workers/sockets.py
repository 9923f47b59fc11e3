"""The listening sockets, which the supervisor binds and all workers accept from."""

import socket
from collections.abc import Iterable, Mapping
from contextlib import ExitStack

from edge.config.model import Listener
from edge.config.values import split_address
from edge.wire.engine import BACKLOG
from praxis_frozen import Frozen


class BoundSocket(Frozen):
    """A listening socket, with its address as configured, where port 0 stands for any free port."""

    address: str
    socket: socket.socket


def bind(listeners: Iterable[Listener], before: Mapping[str, BoundSocket]) -> dict[str, BoundSocket]:
    """Return a listening socket for each listener, by name. Raises OSError if one cannot be bound.

    An address that is already in *before* gets a duplicate of that socket, so a reload refuses no connection.
    With port 0, the listener's name must match too.
    """
    bound: dict[str, BoundSocket] = {}
    with ExitStack() as opened:
        for listener in listeners:
            sock = opened.enter_context(_socket(listener, before))
            bound[listener.name] = BoundSocket(listener.address, sock)
        opened.pop_all()
    return bound


def close(sockets: Mapping[str, BoundSocket]) -> None:
    for bound in sockets.values():
        bound.socket.close()


def _socket(listener: Listener, before: Mapping[str, BoundSocket]) -> socket.socket:
    host, port = split_address(listener.address)
    for name, bound in before.items():
        if bound.address == listener.address and (port or name == listener.name):
            return bound.socket.dup()
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    sock = socket.create_server((host, port), family=family, backlog=BACKLOG)
    sock.settimeout(0)
    return sock
