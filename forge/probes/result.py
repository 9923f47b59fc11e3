"""Build an HTTP probe's request, and turn responses and timeouts into probe results."""

import re
from collections.abc import Mapping
from dataclasses import field

from praxis_frozen import Frozen

_INTERIM_START = re.compile(rb"HTTP/[0-9.]+ 1(?!01)[0-9][0-9]\b")
_HEAD_END = re.compile(rb"\n\r?\n")


class ProbeResult(Frozen):
    """The outcome of one health probe, with a detail such as `connection refused` or `HTTP 503`.

    A failure that *is_delayed* may be due to Forge holding the service's connections, and uses up no retry.
    The *output* of a failed command may hold secrets, so it must be masked like a log.
    """

    ok: bool
    detail: str = ""
    is_delayed: bool = False
    output: str = field(default="", repr=False, compare=False)


def http_request(address: str, port: int, path: str, headers: Mapping[str, str] = {}) -> str:
    host = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
    fields = {"Host": host, "User-Agent": "praxis-forge", "Accept": "*/*", **headers, "Connection": "close"}
    lines = (f"GET {path or '/'} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "", "")
    return "\r\n".join(lines)


def final_response(received: bytes) -> bytes:
    """Return the received bytes without interim responses, such as `103 Early Hints`.

    The kubelet skips those too. The result is empty if the final response has not begun yet.
    """
    while _INTERIM_START.match(received):
        end = _HEAD_END.search(received)
        received = received[end.end() :] if end else b""
    return received


def status_result(head: bytes) -> ProbeResult:
    """Judge an HTTP probe by the start of its response: it passes on a status from 200 to 399."""
    head = final_response(head)
    if not head:
        return ProbeResult(ok=False, detail="closed without a response")
    words = head.splitlines()[0].split(b" ", 2)
    if len(words) < 2 or not words[0].startswith(b"HTTP/") or not words[1].isdigit() or len(words[1]) != 3:
        return ProbeResult(ok=False, detail="the response is not HTTP")
    status = int(words[1])
    return ProbeResult(ok=200 <= status < 400, detail=f"HTTP {status}")


def timeout_result(timeout_s: float) -> ProbeResult:
    return ProbeResult(ok=False, detail=f"no response within {timeout_s:g} s")
