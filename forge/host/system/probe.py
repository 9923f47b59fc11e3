"""TCP and HTTP health probes.

They use plain sockets so that one deadline covers the whole probe. httpx's timeouts apply to each read,
which a peer that sends a byte every second never exceeds.
"""

from __future__ import annotations

import contextlib
import os
import socket
import time

from forge.plan.interfaces.host import ProbeResult

_MAX_HEAD = 16 * 1024
"""Bytes. Servers limit their response headers to between 8 and 16 KiB."""

_MAX_BODY = 64 * 1024
_DRAIN_S = 0.1
"""A short body is read so that closing does not reset the server's write. Streams are not awaited."""

_PROXY_CLOSE_S = 0.5


def tcp(address: str, port: int, timeout_s: float, *, proxied: bool = False) -> ProbeResult:
    """Pass if the port accepts a connection.

    proxied: an engine's port proxy always accepts, then closes if the container refuses. The connection
    must therefore also stay open for a moment, or deliver data.
    """
    try:
        with socket.create_connection((address, port), timeout=timeout_s) as peer:
            peer.settimeout(min(timeout_s, _PROXY_CLOSE_S))
            with contextlib.suppress(TimeoutError):
                if proxied and not peer.recv(1):
                    return ProbeResult(ok=False, detail="connection closed immediately")
            return ProbeResult(ok=True, detail="connected")
    except OSError as error:
        return _error_result(error, timeout_s)


def http(address: str, port: int, path: str, timeout_s: float) -> ProbeResult:
    """Pass if GET *path* returns a status from 200 to 399. Redirects are not followed."""
    deadline = time.monotonic() + timeout_s
    try:
        with socket.create_connection((address, port), timeout=timeout_s) as peer:
            peer.sendall(http_request(address, port, path).encode())
            head = _read_head(peer, deadline)
            _drain(peer)
    except OSError as error:
        return _error_result(error, timeout_s)
    return status_result(head)


def http_request(address: str, port: int, path: str) -> str:
    host = f"[{address}]" if ":" in address else address
    lines = (f"GET {path} HTTP/1.1", f"Host: {host}:{port}", "User-Agent: praxis-forge", "Accept: */*")
    return "\r\n".join((*lines, "Connection: close", "", ""))


def status_result(head: bytes) -> ProbeResult:
    """Evaluate the status line of an HTTP response."""
    if not head:
        return ProbeResult(ok=False, detail="closed without a response")
    words = head.splitlines()[0].split(b" ", 2)
    if len(words) < 2 or not words[0].startswith(b"HTTP/") or not words[1].isdigit() or len(words[1]) != 3:
        return ProbeResult(ok=False, detail="the response is not HTTP")
    status = int(words[1])
    return ProbeResult(ok=200 <= status < 400, detail=f"HTTP {status}")


def timeout_result(timeout_s: float) -> ProbeResult:
    return ProbeResult(ok=False, detail=f"no response within {timeout_s:g} s")


def _read_head(peer: socket.socket, deadline: float) -> bytes:
    head = b""
    while b"\r\n\r\n" not in head and len(head) < _MAX_HEAD:
        remaining_s = deadline - time.monotonic()
        if remaining_s <= 0:
            raise TimeoutError
        peer.settimeout(remaining_s)
        chunk = peer.recv(4096)
        if not chunk:
            break
        head += chunk
    return head


def _drain(peer: socket.socket) -> None:
    deadline = time.monotonic() + _DRAIN_S
    size = 0
    with contextlib.suppress(OSError):
        while size < _MAX_BODY and (remaining_s := deadline - time.monotonic()) > 0:
            peer.settimeout(remaining_s)
            chunk = peer.recv(16 * 1024)
            if not chunk:
                return
            size += len(chunk)


def _error_result(error: OSError, timeout_s: float) -> ProbeResult:
    if isinstance(error, TimeoutError):
        return timeout_result(timeout_s)
    text = os.strerror(error.errno) if error.errno is not None and error.errno > 0 else str(error)
    return ProbeResult(ok=False, detail=text[:1].lower() + text[1:])
