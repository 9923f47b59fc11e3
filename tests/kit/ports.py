"""Ports that no other test and no `bind(0)` can take in the meantime."""

import atexit
import itertools
import random
import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from functools import cache

import psutil

_BLOCKS = range(19_000, 30_000, 100)  # below NodePorts and the kernel's ephemeral range


def dead_port() -> int:
    """Return a loopback port that refuses connections, and stays bound until this process exits."""
    return _hold(0)


def free_port() -> int:
    """Return a TCP and UDP port for a server to bind, from a block that belongs to this process."""
    for port in itertools.islice(_own_ports(), _BLOCKS.step):
        with suppress(OSError), socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            tcp.bind(("", port))
            udp.bind(("", port))
            return port
    raise RuntimeError("every port of this process's block is in use")


@cache
def _own_ports() -> Iterator[int]:
    """Claim a block by holding its first port."""
    for first in random.SystemRandom().sample(_BLOCKS, len(_BLOCKS)):
        with suppress(OSError):
            return itertools.cycle(range(_hold(first) + 1, first + _BLOCKS.step))
    raise RuntimeError(f"more than {len(_BLOCKS)} test processes need ports: use fewer workers")


def _hold(port: int) -> int:
    with ExitStack() as stack:
        held = stack.enter_context(socket.socket())
        held.bind(("127.0.0.1", port))
        atexit.register(stack.pop_all().close)
        return held.getsockname()[1]


def sockets_of(pid: int) -> list:
    """A process's TCP and UDP sockets. psutil's own method for that has another name before version 6."""
    return [found for found in psutil.net_connections() if found.pid == pid]
