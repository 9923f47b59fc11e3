"""Build an HTTP probe's request, and turn responses and timeouts into probe results."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The outcome of one health probe, with a detail such as `connection refused` or `HTTP 503`."""

    ok: bool
    detail: str = ""


def http_request(address: str, port: int, path: str, headers: Mapping[str, str] = {}) -> str:
    host = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
    fields = {"Host": host, "User-Agent": "praxis-forge", "Accept": "*/*", **headers, "Connection": "close"}
    lines = (f"GET {path or '/'} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "", "")
    return "\r\n".join(lines)


def status_result(head: bytes) -> ProbeResult:
    """Judge an HTTP probe by the start of its response: it passes on a status from 200 to 399."""
    if not head:
        return ProbeResult(ok=False, detail="closed without a response")
    words = head.splitlines()[0].split(b" ", 2)
    if len(words) < 2 or not words[0].startswith(b"HTTP/") or not words[1].isdigit() or len(words[1]) != 3:
        return ProbeResult(ok=False, detail="the response is not HTTP")
    status = int(words[1])
    return ProbeResult(ok=200 <= status < 400, detail=f"HTTP {status}")


def timeout_result(timeout_s: float) -> ProbeResult:
    return ProbeResult(ok=False, detail=f"no response within {timeout_s:g} s")
