"""Reach a TLS upstream through an HTTP proxy's CONNECT (RFC 9110, 9.3.6)."""

import asyncio
import socket
from functools import partial
from typing import Final

from edge.wire.dns import DnsResolver, connect_first
from edge.wire.pool import Endpoint, Proxy

_MAX_HEAD_BYTES: Final = 16 * 1024


async def open_socket(port: int, address: str) -> socket.socket:
    """Open a non-blocking TCP socket to the IP *address*, without a transport. Raises OSError."""
    sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    try:
        sock.settimeout(0)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(sock, (address, port))
    except BaseException:
        sock.close()
        raise
    return sock


async def open_tunnel(
    proxy: Proxy, endpoint: Endpoint, resolver: DnsResolver, timeout_s: float
) -> socket.socket:
    """Open a CONNECT tunnel to *endpoint* through an HTTP proxy, and return its socket.

    Only the proxy resolves the endpoint's name. Raises OSError.
    """
    addresses = await resolver.addresses(proxy.host)
    sock = await connect_first(addresses, partial(open_socket, proxy.port), timeout_s)
    try:
        await _ask_for_tunnel(sock, proxy, endpoint)
    except BaseException:
        sock.close()
        raise
    return sock


async def _ask_for_tunnel(sock: socket.socket, proxy: Proxy, endpoint: Endpoint) -> None:
    loop = asyncio.get_running_loop()
    lines = [f"CONNECT {endpoint} HTTP/1.1", f"Host: {endpoint}"]
    if proxy.authorization:
        lines.append(f"Proxy-Authorization: {proxy.authorization}")
    await loop.sock_sendall(sock, "\r\n".join([*lines, "", ""]).encode())
    head = b""
    while b"\r\n\r\n" not in head:  # nothing follows it, since the client speaks first in TLS
        piece = await loop.sock_recv(sock, _MAX_HEAD_BYTES)
        head += piece
        if not piece or len(head) > _MAX_HEAD_BYTES:
            raise ConnectionError("the proxy sent no complete response")
    status = head.partition(b" ")[2][:3]
    if not head.startswith(b"HTTP/1.") or not status.isdigit():
        raise ConnectionError("the proxy does not speak HTTP")
    if not status.startswith(b"2"):
        raise ConnectionError(f"the proxy answered {status.decode()}")
