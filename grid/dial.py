"""Connect to a host with several IP addresses by racing them (Happy Eyeballs, RFC 8305).

An address that does not respond must not block the others. asyncio tries them in turn without a time limit,
and uvloop has no option to race them.
"""

import asyncio
import ipaddress
import socket
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final

import aiohappyeyeballs

HEAD_START_S: Final = 0.25
"""The seconds that one address gets to connect before the next one is tried as well."""


@lru_cache(maxsize=4096)
def is_numeric(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


async def dial(host: str, port: int) -> dict[str, Any]:
    """Return the keyword arguments for `create_connection` to reach *host*. Raises OSError.

    If the name has several addresses, they are raced, and the result holds the connected socket.
    """
    if is_numeric(host):
        return {"host": host, "port": port}
    found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return await dial_any([(str(each[4][0]), port) for each in found])


async def dial_any(addresses: Sequence[tuple[str, int]]) -> dict[str, Any]:
    """Return the keyword arguments for `create_connection` to reach one of several IP addresses.

    Two or more addresses are raced, and the result then holds a connected socket, which the caller must use.
    A single address is returned without connecting.
    """
    if len(addresses) == 1:
        return {"host": addresses[0][0], "port": addresses[0][1]}
    infos = [
        (socket.AF_INET6, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port, 0, 0))
        if ":" in host
        else (socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port))
        for host, port in addresses
    ]
    return {"sock": await aiohappyeyeballs.start_connection(infos, happy_eyeballs_delay=HEAD_START_S)}
