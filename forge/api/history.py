"""A history's operations, the check for lost writes, and the file that Jepsen's tools read. No I/O."""

from __future__ import annotations

import heapq
import itertools
import json
import math
import re
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any, Literal

from forge.api.observations import Request

UNIQUE_VALUE = "run-{}-{}"
"""The form of `unique_values`: a random name for the run, and a counter."""
_UNIQUE_VALUE = re.compile(UNIQUE_VALUE.format("([0-9a-f]{12})", "[0-9]+"))


@dataclass(frozen=True, slots=True)
class Read:
    """An input of a traffic. The function returns the key's value, or None if it has none."""

    key: Hashable


@dataclass(frozen=True, slots=True)
class Write:
    """An input of a traffic. The function sets the key to the value."""

    key: Hashable
    value: Any


@dataclass(frozen=True, slots=True)
class CompareAndSet:
    """An input of a traffic. The function sets the key if it holds *expected*, and else returns False."""

    key: Hashable
    expected: Any
    value: Any


@dataclass(frozen=True, slots=True)
class Finding:
    """What a checker found. Only the verdict `holds` is true.

    verdict: `holds`, `violated` or `undecided`. reason: why it does not hold. requests: the counter-example.
    culprits: those of them that were lost, or saw what they could not have.
    """

    verdict: Literal["holds", "violated", "undecided"]
    reason: str = ""
    requests: tuple[Request, ...] = ()
    culprits: tuple[Request, ...] = ()

    def __bool__(self) -> bool:
        return self.verdict == "holds"


def register_operations(*keys: Hashable, seed: int = 0) -> Iterator[Read | Write]:
    """Return endless reads and writes of these keys, or of `key`. Several traffics may share them.

    Each write has a value of its own, as text, which makes a stale read plain and the check fast.
    """
    choices = keys or ("key",)

    def operation(number: int) -> Read | Write:
        random = Random(f"{seed} {number}")  # noqa: S311 - it must repeat
        key = random.choice(choices)
        return Read(key) if random.random() < 0.5 else Write(key, str(number))

    return map(operation, itertools.count(1))


def check_no_lost_writes(
    requests: Sequence[Request], found: Iterable[object], *, allow_duplicates: bool = False
) -> Finding:
    """Check that the input of each successful request is among *found*. Of a Write, its value counts.

    A write whose outcome is unknown may be there or not. The verdict is `undecided` if something else could
    stand in for a lost write: two inputs are equal, or *found* has a value that nobody sent, or a duplicate.
    """
    writes = [r for r in requests if r.was_sent and not isinstance(r.input, Read)]
    acknowledged = [request for request in writes if request.ok]
    if not acknowledged:
        return Finding("undecided", "no write was acknowledged, so there is nothing to judge")
    counts = Counter(comparable(_written(request)) for request in writes if request.outcome != "failed")
    if counts.most_common(1)[0][1] > 1:
        return Finding("undecided", "two writes have the same input; pass `inputs` that all differ")
    inputs = [_written(request) for request in writes]
    sent = set(map(comparable, inputs))
    values = _without_other_runs(found, inputs)
    present = Counter(map(comparable, values))
    unsent = [value for value in values if comparable(value) not in sent]
    if unsent and sent.isdisjoint(present) and _has_other_type(unsent[0], inputs):
        return Finding("undecided", unsent_reason(unsent, inputs))

    anomalies = []
    if unsent:
        anomalies.append(unsent_reason(unsent, inputs))
    repeated = [value for value in inputs if present[comparable(value)] > 1]
    if repeated and not allow_duplicates:
        anomalies.append(
            f"{len(repeated)} of the writes have duplicates, such as {repeated[0]!r}, from the client's "
            "retries or an earlier run; pass allow_duplicates=True if the system may store a write twice"
        )
    lost = tuple(request for request in acknowledged if comparable(_written(request)) not in present)
    if lost:
        reason = f"{len(lost)} of {len(acknowledged)} acknowledged writes were lost"
        return Finding("violated", "; ".join([*anomalies, reason]), lost[:1], lost)
    if anomalies:
        return Finding("undecided", "; ".join(anomalies))
    return Finding("holds")


def unsent_reason(unsent: Sequence[object], written: Sequence[object]) -> str:
    """Explain values that were read although the history had not written them."""
    what = f"this run had not sent {len(unsent)} of the values that were read, such as {unsent[0]!r}"
    if written and _has_other_type(unsent[0], written):
        return f"{what}, while it wrote values such as {written[0]!r}; compare their types"
    return f"{what}; give each run its own keys or `unique_values()`, and pass every traffic that writes"


def _has_other_type(value: object, written: Iterable[object]) -> bool:
    return all(type(comparable(value)) is not type(comparable(one)) for one in written)


def _without_other_runs(found: Iterable[object], inputs: Iterable[object]) -> list[object]:
    """Leave out the values from other calls of `unique_values` than those that made the inputs."""
    own_runs = {None, *map(_run_of, inputs)}
    return [value for value in found if _run_of(value) in own_runs]


def _run_of(value: object) -> str | None:
    text = comparable(value)
    match = _UNIQUE_VALUE.fullmatch(text) if isinstance(text, str) else None
    return match[1] if match else None


def _written(request: Request) -> object:
    return request.input.value if isinstance(request.input, Write | CompareAndSet) else request.input


def comparable(value: object) -> Hashable:
    """Return a hashable stand-in that is equal when the values are, also for JSON documents.

    Bytes equal the text that they encode, because many clients take text and return bytes.
    """
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).decode(errors="surrogateescape")
    if isinstance(value, dict):
        return dict, frozenset((comparable(key), comparable(item)) for key, item in value.items())
    if isinstance(value, list | tuple):
        return list, tuple(map(comparable, value))
    if isinstance(value, set | frozenset):
        return frozenset(map(comparable, value))
    try:
        hash(value)
    except TypeError:
        return type(value).__name__, repr(value)
    return value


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
    """Convert a value to JSON's types. Text is masked before it is escaped, which would hide a secret."""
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
    """Return an invocation and a completion for each call, in order. *found* becomes a last read of a set.

    A process makes one call at a time, and none after an unknown outcome, as Jepsen's tools require.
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
