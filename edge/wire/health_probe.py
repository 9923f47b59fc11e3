"""TCP and HTTP health probes."""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from edge.wire.dns import DnsResolver, connect_first
from edge.wire.pool import Cluster, Endpoint, UpstreamTls
from edge.wire.transports import describe_error
from edge.wire.tunnel import open_tunnel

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
    host: str,
    path: str = "/",
    expected_status: int = 200,
    tls: UpstreamTls | None = None,
) -> bool:
    """Return whether GET *path* gives *expected_status* in time. Only the status line is read."""
    line = await _probe(endpoint, timeout_s, resolver, tls, _get(host, path))
    parts = (line or b"").split(b" ", 2)
    is_good = len(parts) > 1 and parts[0].startswith(b"HTTP/1.") and parts[1] == b"%d" % expected_status
    if line is not None and not is_good:
        endpoint.last_error = f"answered {line[:64].decode('latin-1').rstrip()}"
    return is_good


async def probe_silence(
    cluster: Cluster, endpoint: Endpoint, path: str, wait_s: float, resolver: DnsResolver
) -> bool:
    """Return whether GET *path* meets nothing but silence, while connecting or for *wait_s* afterwards.

    Any reaction counts as an answer, even a refused connection: a server that is shutting down refuses new
    connections while it finishes its requests.
    """
    connect_s = cluster.timeouts.connect_s
    writer: asyncio.StreamWriter | None = None
    try:
        async with asyncio.timeout(connect_s):
            reader, writer = await _connect(endpoint, connect_s, resolver, cluster.tls)
        writer.write(_get(cluster.authority, path))
        async with asyncio.timeout(wait_s):
            await reader.read(_MAX_LINE_BYTES)
    except _PROBE_ERRORS as error:
        return isinstance(error, TimeoutError)
    finally:
        if writer is not None:
            writer.transport.abort()
    return False


def _get(host: str, path: str) -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode("ascii")


async def _probe(
    endpoint: Endpoint,
    timeout_s: float,
    resolver: DnsResolver,
    tls: UpstreamTls | None,
    request: bytes | None,
) -> bytes | None:
    """Connect to *endpoint*, send any *request*, and return the status line (empty without a request).

    On a failure or timeout, set `endpoint.last_error` and return None.
    """
    writer: asyncio.StreamWriter | None = None
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await _connect(endpoint, timeout_s, resolver, tls)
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


async def _connect(
    endpoint: Endpoint, timeout_s: float, resolver: DnsResolver, tls: UpstreamTls | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    if tls is None or tls.proxy is None:
        addresses = await resolver.addresses(endpoint.host)
        return await connect_first(addresses, partial(_open, endpoint.port, tls), timeout_s)
    tunnel = await open_tunnel(tls.proxy, endpoint, resolver, timeout_s)
    return await asyncio.open_connection(
        sock=tunnel, limit=_MAX_LINE_BYTES, ssl=tls.context(), server_hostname=tls.server_name
    )


async def _open(
    port: int, tls: UpstreamTls | None, address: str
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    return await asyncio.open_connection(
        address,
        port,
        limit=_MAX_LINE_BYTES,
        ssl=tls.context() if tls else None,
        server_hostname=tls.server_name if tls else None,
    )
