"""Format a history as the JSON that Jepsen's tools read. No I/O."""

import heapq
import json
import math
from collections.abc import Callable, Sequence
from typing import Any

from forge.api.history.operations import CompareAndSet, Read, Write
from forge.api.observations import Request


def history_json(
    requests: Sequence[Request], found: Sequence[object] | None, mask: Callable[[str], str]
) -> str:
    """Return `jepsen_history` as JSON, with one entry a line."""
    lines = []
    for entry in jepsen_history(requests, found):
        given = {name: _plain(entry[name], mask) for name in ("key", "value", "output") if name in entry}
        lines.append(json.dumps(entry | given))
    return "[\n" + ",\n".join(lines) + "\n]\n"


def _plain(value: object, mask: Callable[[str], str]) -> object:
    """Convert a value to JSON's types, with the secrets in its strings masked.

    Masking comes before JSON encoding, because *mask* would not recognize a secret with escaped characters.
    """
    if value is None or isinstance(value, int) or (isinstance(value, float) and math.isfinite(value)):
        return value
    if isinstance(value, dict):
        return {str(_plain(key, mask)): _plain(item, mask) for key, item in value.items()}
    if isinstance(value, list | tuple | set | frozenset):
        return [_plain(item, mask) for item in value]
    if isinstance(value, bytes):
        return mask(value.decode(errors="backslashreplace"))
    return mask(value if isinstance(value, str) else repr(value))


def jepsen_history(
    requests: Sequence[Request], found: Sequence[object] | None = None
) -> list[dict[str, Any]]:
    """Convert requests to a Jepsen history: an invocation and a completion for each call, in time order.

    *found*, the values read back after the test, becomes a final read of a set. A process makes one call at a
    time, and none after an unknown outcome, as Jepsen's tools require.
    """
    sent = sorted((request for request in requests if request.was_sent), key=lambda request: request.at)
    start = sent[0].at if sent else 0.0
    idle: list[tuple[float, int]] = []
    processes = 0
    entries = []
    for request in sent:
        if idle and idle[0][0] < request.at:
            process = heapq.heappop(idle)[1]
        else:
            process = processes
            processes += 1
        if request.outcome != "unknown":
            heapq.heappush(idle, (request.ended_at, process))
        call = {"type": "invoke", **_call(request.input), "process": process}
        completion = call | {"type": {"ok": "ok", "failed": "fail", "unknown": "info"}[request.outcome]}
        if request.ok:
            completion["value" if isinstance(request.input, Read) else "output"] = request.value
        else:
            completion["error"] = request.error
        entries += [(request.at, call), (request.ended_at, completion)]
    entries.sort(key=lambda entry: (entry[0], entry[1]["type"] != "invoke"))
    if found is not None and entries:
        read = {"type": "invoke", "f": "read", "value": None, "process": processes}
        entries += [(entries[-1][0], read), (entries[-1][0], read | {"type": "ok", "value": list(found)})]
    return [
        entry | {"time": round((at - start) * 1e9), "index": index}
        for index, (at, entry) in enumerate(entries)
    ]


def _call(given: object) -> dict[str, Any]:
    match given:
        case Read(key):
            return {"f": "read", "key": key, "value": None}
        case Write(key, value):
            return {"f": "write", "key": key, "value": value}
        case CompareAndSet(key, expected, value):
            return {"f": "cas", "key": key, "value": [expected, value]}
        case _:
            return {"f": "call" if given is None else "add", "value": given}
