"""DNS resolution that shares one lookup among concurrent callers. Results are not cached.

The system resolver runs in a small thread pool. Without sharing, requests for one unresponsive name would
occupy every thread and block all other lookups.
"""

import asyncio
import ipaddress
import socket
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

type LookUp = Callable[[str], Awaitable[tuple[str, ...]]]
"""The type of a DNS lookup function, which returns a name's addresses, preferred first.

It raises OSError, or ValueError for an invalid name.
"""


async def system_lookup(name: str) -> tuple[str, ...]:
    found = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
    return tuple(dict.fromkeys(str(address[0]) for *_, address in found))


class DnsResolver:
    def __init__(self, look_up: LookUp = system_lookup) -> None:
        self._look_up = look_up
        self._pending: dict[str, asyncio.Task[tuple[str, ...]]] = {}

    async def addresses(self, host: str) -> tuple[str, ...]:
        """Resolve *host* to at least one IP address, or raise OSError.

        Concurrent callers share one lookup, which keeps running if a caller is cancelled.
        """
        if is_address(host):
            return (host,)
        pending = self._pending.get(host)
        if pending is None:
            pending = self._pending[host] = asyncio.get_running_loop().create_task(self._resolve(host))
            pending.add_done_callback(partial(self._forget, host))
        found = await asyncio.shield(pending)
        if not found:
            raise OSError("the name could not be looked up")
        return found

    async def _resolve(self, host: str) -> tuple[str, ...]:
        """Look up *host*, and return no addresses if that fails.

        It does not raise, since no caller may be left to receive the exception.
        """
        try:
            return await self._look_up(host)
        except OSError, ValueError:
            return ()

    def _forget(self, host: str, _: object) -> None:
        del self._pending[host]


def is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


async def connect_first[T](
    addresses: Sequence[str], connect: Callable[[str], Awaitable[T]], timeout_s: float
) -> T:
    """Connect to each address in turn, and return the first connection that succeeds.

    The first address gets half of *timeout_s*, the next a quarter, and so on, so that a silent one cannot use
    up the time. The last is limited only by the caller's own timeout. Raises OSError.
    """
    for address in addresses[:-1]:
        timeout_s /= 2
        with suppress(OSError):
            async with asyncio.timeout(timeout_s):
                return await connect(address)
    return await connect(addresses[-1])
