"""Check that every acknowledged write was found. No I/O."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence

from forge.api.history.operations import (
    CompareAndSet,
    Finding,
    Read,
    Write,
    comparable,
    has_other_type,
    unsent_reason,
)
from forge.api.observations import Request

UNIQUE_VALUE = "run-{}-{}"
"""The format of the strings that `unique_values` generates: a random ID of the run, and a counter."""
_UNIQUE_VALUE = re.compile(UNIQUE_VALUE.format("([0-9a-f]{12})", "[0-9]+"))


def check_no_lost_writes(
    requests: Sequence[Request], found: Iterable[object], *, allow_duplicates: bool = False
) -> Finding:
    """Check that every acknowledged write is among *found*, the values read back from the system.

    A write is the input of a request, or the value of a Write. One whose outcome is unknown may be there or
    not. The verdict is `undecided` if no write was acknowledged, or if something else could hide a lost
    write: two inputs are equal, or no write is missing but *found* has a duplicate or a value that nobody
    sent.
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
    if unsent and sent.isdisjoint(present) and has_other_type(unsent[0], inputs):
        return Finding("undecided", unsent_reason(unsent, inputs))

    anomalies = []
    if unsent:
        anomalies.append(unsent_reason(unsent, inputs, are_unique=all(map(_run_of, inputs))))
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


def _without_other_runs(found: Iterable[object], inputs: Iterable[object]) -> list[object]:
    """Return *found* without the values that another run's `unique_values` generated."""
    own_runs = {None, *map(_run_of, inputs)}
    return [value for value in found if _run_of(value) in own_runs]


def _run_of(value: object) -> str | None:
    text = comparable(value)
    match = _UNIQUE_VALUE.fullmatch(text) if isinstance(text, str) else None
    return match[1] if match else None


def _written(request: Request) -> object:
    return request.input.value if isinstance(request.input, Write | CompareAndSet) else request.input
