"""TCP and HTTP probes with the kubelet's semantics.

One deadline covers a whole probe. httpx's timeouts apply to each read, which a peer that sends a byte every
second never exceeds.
"""

import asyncio
import os
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress

from forge.probes.result import ProbeResult, final_response, http_request, status_result, timeout_result

_MAX_HEAD = 16 * 1024
_MAX_BODY = 64 * 1024
_DRAIN_S = 0.1
"""The most seconds that an HTTP probe spends reading the response body before it closes.

Closing with unread data would reset the connection while the server still writes. The limit keeps the probe
from waiting for an endless stream.
"""
_PROXY_CLOSE_S = 0.5

type Exempt = Callable[[socket.socket], None]
"""A function that prepares a probe's socket, so that injected network faults do not affect the probe.

This concerns faults against programs on this machine (the peer `host`). See exemption.py.
"""


async def tcp(
    address: str, port: int, timeout_s: float, *, proxied: bool = False, exempt: Exempt | None = None
) -> ProbeResult:
    """Probe a TCP port, and pass if it accepts a connection.

    Args:
        proxied: The port is behind an engine's port proxy, which always accepts, and then closes if the
            container refuses. The connection must therefore also stay open for a moment, or deliver data.
    """
    try:
        async with _connection(address, port, timeout_s, exempt=exempt) as (reader, _, deadline):
            deadline.reschedule(None)
            with suppress(TimeoutError):
                async with asyncio.timeout(min(timeout_s, _PROXY_CLOSE_S)):
                    if proxied and not await reader.read(1):
                        return ProbeResult(ok=False, detail="connection closed immediately")
    except (OSError, ValueError) as error:
        return _failure(error, timeout_s)
    return ProbeResult(ok=True, detail="connected")


async def http(
    address: str,
    port: int,
    path: str,
    timeout_s: float,
    *,
    headers: Mapping[str, str] = {},
    tls: bool = False,
    exempt: Exempt | None = None,
) -> ProbeResult:
    """Probe with an HTTP GET, and pass on a status from 200 to 399.

    Redirects are not followed, and certificates are not verified.
    """
    try:
        async with _connection(address, port, timeout_s, tls=tls, exempt=exempt) as (
            reader,
            writer,
            deadline,
        ):
            writer.write(http_request(address, port, path, headers).encode())
            head = b""
            while b"\n" not in final_response(head) and len(head) < _MAX_HEAD:
                chunk = await reader.read(_MAX_HEAD)
                if not chunk:
                    break
                head += chunk
            deadline.reschedule(None)
            with suppress(OSError, EOFError):
                async with asyncio.timeout(_DRAIN_S):
                    await reader.readexactly(_MAX_BODY)
    except (OSError, ValueError) as error:
        return _failure(error, timeout_s)
    return status_result(head)


@asynccontextmanager
async def _connection(
    address: str, port: int, timeout_s: float, *, tls: bool = False, exempt: Exempt | None = None
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter, asyncio.Timeout]]:
    async with asyncio.timeout(timeout_s) as deadline:
        context = _insecure_context() if tls else None
        if exempt is None:
            reader, writer = await asyncio.open_connection(address, port, ssl=context)
        else:
            reader, writer = await asyncio.open_connection(
                sock=await _exempt_socket(address, port, exempt),
                ssl=context,
                server_hostname=address if tls else None,
            )
        try:
            yield reader, writer, deadline
        finally:
            writer.transport.abort()


async def _exempt_socket(address: str, port: int, exempt: Exempt) -> socket.socket:
    own = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    try:
        own.settimeout(0)
        exempt(own)
        await asyncio.get_running_loop().sock_connect(own, (address, port))
    except BaseException:
        own.close()
        raise
    return own


def _insecure_context() -> ssl.SSLContext:
    # create_default_context would spend 40 ms loading CAs that are never used.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _failure(error: OSError | ValueError, timeout_s: float) -> ProbeResult:
    if isinstance(error, TimeoutError):
        return timeout_result(timeout_s)
    # The errno of an SSLError is a code of OpenSSL's, which strerror would call "operation not permitted".
    if isinstance(error, ssl.SSLError):
        return ProbeResult(ok=False, detail=f"TLS failed: {getattr(error, 'reason', None) or error}")
    number = error.errno if isinstance(error, OSError) else None
    text = os.strerror(number) if number is not None and number > 0 else str(error)
    return ProbeResult(ok=False, detail=text[:1].lower() + text[1:])
