"""Format the object differences of `plan --diff` as text and JSON."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from difflib import unified_diff
from typing import Any

from forge.plan.reports.object_diff import FieldChange, ObjectDiff
from forge.plan.values import Key
from forge.render.plan import MARKS
from forge.render.style import Style
from forge.spec.redaction.values import MASK

_COLOURS = {"+": "green", "-": "red", "~": "yellow"}


def diff_lines(diffs: Sequence[ObjectDiff], style: Style) -> Iterator[str]:
    by_step: dict[Key, list[ObjectDiff]] = {}
    for diff in diffs:
        by_step.setdefault(diff.key, []).append(diff)
    for key, own in by_step.items():
        yield from ("", str(key))
        for diff in own:
            note = f" ({diff.note})" if diff.note else ""
            yield f"{MARKS[diff.verb]:>3} {diff.ref}{note}" if diff.ref else f"  ? {diff.note}"
            for line in (line for field in diff.fields for line in _field_lines(field)):
                yield f"      {style.paint(line, _COLOURS.get(line.lstrip()[:1], 'dim'))}"


def _field_lines(field: FieldChange) -> Iterator[str]:
    before, after = (json.dumps(value, ensure_ascii=False) for value in (field.before, field.after))
    if field.before is None:
        yield f"+ {field.path}: {after}"
    elif field.after is None:
        yield f"- {field.path}: {before}"
    elif field.before == field.after == MASK:
        yield f"~ {field.path}: (changed)"
    elif isinstance(field.before, str) and isinstance(field.after, str) and "\n" in field.before:
        yield f"~ {field.path}:"
        for line in list(unified_diff(field.before.split("\n"), field.after.split("\n"), n=0, lineterm=""))[
            2:
        ]:
            yield f"    {line if line.isprintable() else json.dumps(line)[1:-1]}"
    else:
        yield f"~ {field.path}: {before} -> {after}"


def diff_json(diffs: Sequence[ObjectDiff]) -> list[dict[str, Any]]:
    names = ("apiVersion", "kind", "namespace", "name")
    return [
        {
            "key": str(diff.key),
            "verb": diff.verb.value,
            "object": diff.ref and dict(zip(names, diff.ref.address, strict=True)),
            "fields": list(map(asdict, diff.fields)),
            "note": diff.note,
        }
        for diff in diffs
    ]
