"""Where an endpoint is: its name is looked up once for all who want to know meanwhile.

The system's resolver works in a few threads that everybody shares, and a name server that does not answer
keeps one of them for many seconds. If each request and each probe asked for itself, one dead name would soon
keep every other one from being looked up. Nothing is remembered: an answer is as old as the question.
"""

from __future__ import annotations

import asyncio
import ipaddress
import socket
from collections.abc import Awaitable, Callable
from functools import partial

LookUp = Callable[[str], Awaitable[tuple[str, ...]]]
"""Name -> its addresses, the preferred one first. Raises OSError, or ValueError for what can be no name."""


async def ask_system(name: str) -> tuple[str, ...]:
    found = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
    return tuple(dict.fromkeys(str(address[0]) for *_, address in found))


class Names:
    def __init__(self, look_up: LookUp = ask_system) -> None:
        self._look_up = look_up
        self._asked: dict[str, asyncio.Task[tuple[str, ...]]] = {}

    async def addresses(self, host: str) -> tuple[str, ...]:
        """At least one. Raises OSError. Whoever is cancelled leaves the question to the others."""
        if _is_address(host):
            return (host,)
        asked = self._asked.get(host)
        if asked is None:
            asked = self._asked[host] = asyncio.get_running_loop().create_task(self._ask(host))
            asked.add_done_callback(partial(self._forget, host))
        found = await asyncio.shield(asked)
        if not found:
            raise OSError("the name could not be looked up")
        return found

    async def _ask(self, host: str) -> tuple[str, ...]:
        """Nothing for a failure: when it comes, nobody may be waiting any more to take an exception."""
        try:
            return await self._look_up(host)
        except (OSError, ValueError):
            return ()

    def _forget(self, host: str, _: object) -> None:
        del self._asked[host]


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
