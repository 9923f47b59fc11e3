"""One health probe: can a connection be made, does a page answer with the expected status."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from edge.wire.dns import Names
from edge.wire.pool import Endpoint, UpstreamTls
from edge.wire.transports import in_words

_MAX_LINE_BYTES: Final = 1024

_NO_ANSWER: Final = (
    OSError,  # SSLError and TimeoutError among them
    ValueError,  # a name that TLS cannot ask for
    asyncio.IncompleteReadError,
    asyncio.LimitOverrunError,
)


async def answers_tcp(
    endpoint: Endpoint, timeout_s: float, names: Names, tls: UpstreamTls | None = None
) -> bool:
    """Whether a connection, with its handshake, is made in time."""
    return await _ask(endpoint, timeout_s, names, tls, None) is not None


async def answers_http(
    endpoint: Endpoint,
    timeout_s: float,
    names: Names,
    *,
    path: str = "/",
    expected_status: int = 200,
    tls: UpstreamTls | None = None,
) -> bool:
    """Whether GET *path* answers with *expected_status* in time. Only the status line is read."""
    request = f"GET {path} HTTP/1.1\r\nHost: health-check\r\nConnection: close\r\n\r\n".encode("ascii")
    line = await _ask(endpoint, timeout_s, names, tls, request)
    parts = (line or b"").split(b" ", 2)
    is_good = len(parts) > 1 and parts[0].startswith(b"HTTP/1.") and parts[1] == b"%d" % expected_status
    if line is not None and not is_good:
        endpoint.trouble = f"answered {line[:64].decode('latin-1').rstrip()}"
    return is_good


async def _ask(
    endpoint: Endpoint, timeout_s: float, names: Names, tls: UpstreamTls | None, request: bytes | None
) -> bytes | None:
    """The first line of the answer, empty without a request; None when there was none in time, and why in
    *endpoint*'s `trouble`."""
    writer: asyncio.StreamWriter | None = None
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await _open(await names.addresses(endpoint.host), endpoint.port, tls)
            if request is not None:
                writer.write(request)
            line = b"" if request is None else await reader.readuntil(b"\r\n")
    except _NO_ANSWER as error:
        endpoint.trouble = in_words(error)
        return None
    else:
        endpoint.trouble = ""
        return line
    finally:
        if writer is not None:
            with suppress(OSError):
                writer.transport.abort()


async def _open(
    addresses: Sequence[str], port: int, tls: UpstreamTls | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """A connection to the first of *addresses* that takes it. Raises OSError."""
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
