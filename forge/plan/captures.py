"""Track the captured addresses and ports that change after their step has run. No I/O."""

from collections.abc import Mapping
from dataclasses import replace

from forge.plan.values import Key, Observed, Recorded


def records_with_moves(observed: Mapping[Key, Observed], records: Mapping[Key, Recorded]) -> list[Recorded]:
    """Return the records of the steps whose captures have changed, with the new values."""
    return [
        replace(records[key], captures={**records[key].captures, **live.moved_captures})
        for key, live in observed.items()
        if live.moved_captures
    ]


def describe_moves(record: Recorded, moved: Mapping[str, str]) -> list[str]:
    """Return one line for each changed capture of a step. A secret value is left out."""
    lines = []
    for name, value in moved.items():
        values = "" if record.secret else f": {record.captures[name]} -> {value}"
        lines.append(f"the capture {name} has changed{values}")
    return lines
