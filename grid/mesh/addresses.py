"""Parse `host:port` and `[v6]:port` addresses, and resolve host names with a cache."""

import asyncio
import re
import socket
from collections.abc import Callable
from functools import lru_cache
from typing import Final

from grid.dial import is_numeric as is_numeric  # noqa: PLC0414 - part of this module's interface

LOOKUP_S: Final = 5.0
CACHE_TTL_S: Final = 30.0
"""The seconds that a DNS answer is cached. A seed's name may move to another load balancer."""
NEGATIVE_TTL_S: Final = 2.0
"""The seconds that a failed lookup is cached. A headless Service has no records until a Pod is ready."""
MAX_DNS_RECORDS: Final = 64
MAX_CACHED: Final = 256

type HostPort = tuple[str, int]

_PORT = re.compile(r"[0-9]{1,5}")
_HTTPS = re.compile(r"https://(?P<authority>(\[[^\]/\s]+\]|[^\[\]:/\s]+)(?P<port>:[^/\s]*)?)(?P<path>/\S*)?")


@lru_cache(maxsize=4096)
def split(address: str) -> HostPort | None:
    """Split an address into host and port, or return None if it is malformed."""
    host, _, port = address.rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    if not host or not _PORT.fullmatch(port) or not 0 < int(port) < 2**16:
        return None
    if ":" in host and not is_numeric(host):  # such as an IPv6 address without a port
        return None
    return host, int(port)


def join(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


@lru_cache(maxsize=4096)
def split_url(url: str) -> tuple[HostPort, str] | None:
    """Split an https URL into (host, port) and path, or return None. Cached: every reconcile calls it."""
    found = _HTTPS.fullmatch(url)
    if found is None:
        return None
    host_port = split(found["authority"] if found["port"] else f"{found['authority']}:443")
    return (host_port, found["path"] or "/") if host_port else None


@lru_cache(maxsize=4096)
def parse_literal(address: str) -> HostPort | None:
    """Parse `IP:port` into (IP, port), or return None if it has a host name or is malformed.

    The result is cached, because this is called for every datagram.
    """
    host_port = split(address)
    return host_port if host_port is not None and is_numeric(host_port[0]) else None


class AddressResolver:
    """A caching DNS resolver. `clock` returns monotonic seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._cache: dict[str, tuple[float, tuple[HostPort, ...]]] = {}

    def cached(self, address: str) -> tuple[HostPort, ...]:
        """Return the (IP, port) pairs for a `host:port` address, without making a DNS lookup.

        An IP address is returned as it is. A host name gives its cached records, or () if none are fresh.
        """
        if literal := parse_literal(address):
            return (literal,)
        until, records = self._cache.get(address, (0.0, ()))
        return records if self._clock() < until else ()

    async def resolve_all(self, address: str) -> tuple[HostPort, ...]:
        """Return up to 64 (IP, port) pairs for a `host:port` address, from the cache or a DNS lookup.

        An IP address is returned as it is. The result is empty if *address* is malformed or the lookup fails.
        """
        if literal := parse_literal(address):
            return (literal,)
        until, records = self._cache.get(address, (0.0, ()))
        if self._clock() >= until and (host_port := split(address)):
            records = await self._look_up(*host_port)
            if len(self._cache) >= MAX_CACHED:
                self._cache.clear()
            self._cache[address] = self._clock() + (CACHE_TTL_S if records else NEGATIVE_TTL_S), records
        return records

    async def _look_up(self, host: str, port: int) -> tuple[HostPort, ...]:
        try:
            async with asyncio.timeout(LOOKUP_S):
                answers = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_DGRAM)
        except OSError, UnicodeError, TimeoutError:
            return ()
        return tuple(dict.fromkeys((str(answer[4][0]), port) for answer in answers))[:MAX_DNS_RECORDS]
