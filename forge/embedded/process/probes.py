"""Async TCP, HTTP and exec probes with kubelet semantics."""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
from collections.abc import Mapping
from dataclasses import dataclass

from forge.embedded.process import execute
from forge.embedded.process.supervised import ResolvedCommand
from forge.errors import OperationFailed

_MAX_LINE = 8 * 1024


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """A probe's outcome with a one-line detail, such as `HTTP 503`."""

    ok: bool
    detail: str


async def tcp(address: str, port: int, timeout_s: float) -> ProbeResult:
    """Pass if a TCP connection is accepted."""
    try:
        async with asyncio.timeout(timeout_s):
            _, writer = await asyncio.open_connection(address, port)
    except OSError as error:  # includes TimeoutError
        return _failure(error, timeout_s)
    writer.transport.abort()
    return ProbeResult(ok=True, detail="connected")


async def http(
    address: str,
    port: int,
    path: str,
    timeout_s: float,
    *,
    headers: Mapping[str, str] | None = None,
    tls: bool = False,
) -> ProbeResult:
    """Pass on a status from 200 to 399. Like the kubelet, skip TLS certificate verification."""
    try:
        async with asyncio.timeout(timeout_s):
            line = await _status_line(address, port, _request(address, port, path, headers or {}), tls=tls)
    except (OSError, ValueError) as error:
        return _failure(error, timeout_s)
    words = line.split(b" ", 2)
    if len(words) < 2 or not words[0].startswith(b"HTTP/") or not words[1].strip().isdigit():
        return ProbeResult(
            ok=False, detail="the response is not HTTP" if line else "closed without a response"
        )
    status = int(words[1])
    return ProbeResult(200 <= status < 400, f"HTTP {status}")


async def command(name: str, wanted: ResolvedCommand, timeout_s: float) -> ProbeResult:
    """Pass on exit code 0. The detail includes the first line of output."""
    try:
        ended = await execute.run(name, wanted, timeout_s)
    except OperationFailed as error:
        return ProbeResult(ok=False, detail=error.why)
    if ended.code is None:
        return ProbeResult(ok=False, detail=f"timed out after {timeout_s:g} s")
    first = (ended.stdout or ended.stderr).decode("utf-8", "replace").strip().partition("\n")[0]
    return ProbeResult(ended.code == 0, f"exit code {ended.code}" + (f": {first[:200]}" if first else ""))


def _request(address: str, port: int, path: str, headers: Mapping[str, str]) -> bytes:
    host = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
    fields = {"Host": host, "User-Agent": "praxis-forge", "Accept": "*/*", **headers, "Connection": "close"}
    lines = [f"GET {path or '/'} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "", ""]
    return "\r\n".join(lines).encode()


async def _status_line(address: str, port: int, request: bytes, *, tls: bool) -> bytes:
    reader, writer = await asyncio.open_connection(
        address, port, ssl=_insecure_context() if tls else None, limit=_MAX_LINE
    )
    try:
        writer.write(request)
        line = await reader.readline()
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(0.05):  # drain a short response to spare the server a reset
                await reader.read(_MAX_LINE)
        return line
    finally:
        writer.transport.abort()


def _insecure_context() -> ssl.SSLContext:
    # create_default_context would spend 40 ms loading CAs that are never used.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _failure(error: OSError | ValueError, timeout_s: float) -> ProbeResult:
    if isinstance(error, TimeoutError):
        return ProbeResult(ok=False, detail=f"no response within {timeout_s:g} s")
    if isinstance(error, OSError) and error.errno:
        text = os.strerror(error.errno) if error.errno > 0 else str(error)
        return ProbeResult(ok=False, detail=text[:1].lower() + text[1:])
    return ProbeResult(ok=False, detail=str(error))
