"""Parse `host:port` and `[v6]:port` addresses, and resolve host names with a cache."""

from __future__ import annotations

import asyncio
import ipaddress
import re
import socket
from collections.abc import Callable
from functools import lru_cache
from typing import Final

LOOKUP_S: Final = 5.0
REMEMBERED_S: Final = 30.0
"""DNS cache lifetime. A seed's name may move to another load balancer."""
MAX_REMEMBERED: Final = 256

Place = tuple[str, int]

_PORT = re.compile(r"[0-9]{1,5}")
_HTTPS = re.compile(r"https://(?P<authority>(\[[^\]/\s]+\]|[^\[\]:/\s]+)(?P<port>:[^/\s]*)?)(?P<path>/\S*)?")


@lru_cache(maxsize=4096)
def split(address: str) -> Place | None:
    """Split an address into host and port, or return None if it is malformed."""
    host, _, port = address.rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    if not host or not _PORT.fullmatch(port) or not 0 < int(port) < 2**16:
        return None
    return host, int(port)


@lru_cache(maxsize=4096)
def split_url(url: str) -> tuple[Place, str] | None:
    """Split an https URL into (host, port) and path, or return None. Cached: every reconcile calls it."""
    found = _HTTPS.fullmatch(url)
    if found is None:
        return None
    place = split(found["authority"] if found["port"] else f"{found['authority']}:443")
    return (place, found["path"] or "/") if place else None


def is_numeric(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


@lru_cache(maxsize=4096)
def _numeric(address: str) -> Place | None:
    """Parse a literal IP address, or return None for a host name. Cached: called for every datagram."""
    place = split(address)
    return place if place is not None and is_numeric(place[0]) else None


class Addresses:
    """A caching DNS resolver. `clock` returns monotonic seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._remembered: dict[str, tuple[float, Place | None]] = {}

    def known(self, address: str) -> Place | None:
        """Return a literal or cached address without a DNS lookup, or None."""
        place = _numeric(address)
        if place is not None:
            return place
        until, found = self._remembered.get(address, (0.0, None))
        return found if self._clock() < until else None

    async def find(self, address: str) -> Place | None:
        """Resolve *address*. Return None if it is malformed or the lookup fails or times out."""
        place, known = split(address), self.known(address)
        if place is None or known is not None:
            return known
        until, found = self._remembered.get(address, (0.0, None))
        if self._clock() >= until:
            found = await self._look_up(*place)
            if len(self._remembered) >= MAX_REMEMBERED:
                self._remembered.clear()
            self._remembered[address] = self._clock() + REMEMBERED_S, found
        return found

    async def _look_up(self, host: str, port: int) -> Place | None:
        try:
            async with asyncio.timeout(LOOKUP_S):
                answers = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_DGRAM)
        except (OSError, UnicodeError, TimeoutError):
            return None
        return (str(answers[0][4][0]), port) if answers else None
