"""TCP and HTTP health probes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from edge.wire.dns import DnsResolver
from edge.wire.pool import Endpoint, UpstreamTls
from edge.wire.transports import describe_error

_MAX_LINE_BYTES: Final = 1024

_PROBE_ERRORS: Final = (
    OSError,  # SSLError and TimeoutError among them
    ValueError,  # an invalid TLS server name
    asyncio.IncompleteReadError,
    asyncio.LimitOverrunError,
)


async def probe_tcp(
    endpoint: Endpoint, timeout_s: float, resolver: DnsResolver, tls: UpstreamTls | None = None
) -> bool:
    """Return whether a connection, including any TLS handshake, succeeds in time."""
    return await _probe(endpoint, timeout_s, resolver, tls, None) is not None


async def probe_http(
    endpoint: Endpoint,
    timeout_s: float,
    resolver: DnsResolver,
    *,
    path: str = "/",
    expected_status: int = 200,
    tls: UpstreamTls | None = None,
) -> bool:
    """Return whether GET *path* gives *expected_status* in time. Only the status line is read."""
    request = f"GET {path} HTTP/1.1\r\nHost: health-check\r\nConnection: close\r\n\r\n".encode("ascii")
    line = await _probe(endpoint, timeout_s, resolver, tls, request)
    parts = (line or b"").split(b" ", 2)
    is_good = len(parts) > 1 and parts[0].startswith(b"HTTP/1.") and parts[1] == b"%d" % expected_status
    if line is not None and not is_good:
        endpoint.last_error = f"answered {line[:64].decode('latin-1').rstrip()}"
    return is_good


async def _probe(
    endpoint: Endpoint,
    timeout_s: float,
    resolver: DnsResolver,
    tls: UpstreamTls | None,
    request: bytes | None,
) -> bytes | None:
    """Return the status line (empty without a request), or set `endpoint.last_error` and return None."""
    writer: asyncio.StreamWriter | None = None
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await _open(await resolver.addresses(endpoint.host), endpoint.port, tls)
            if request is not None:
                writer.write(request)
            line = b"" if request is None else await reader.readuntil(b"\r\n")
    except _PROBE_ERRORS as error:
        endpoint.last_error = describe_error(error)
        return None
    else:
        endpoint.last_error = ""
        return line
    finally:
        if writer is not None:
            with suppress(OSError):
                writer.transport.abort()


async def _open(
    addresses: Sequence[str], port: int, tls: UpstreamTls | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first address that accepts. Raises OSError."""
    address, *others = addresses
    try:
        return await asyncio.open_connection(
            address,
            port,
            limit=_MAX_LINE_BYTES,
            ssl=tls.context() if tls else None,
            server_hostname=tls.server_name if tls else None,
        )
    except OSError:
        if not others:
            raise
    return await _open(others, port, tls)
