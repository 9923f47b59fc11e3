"""Read `managedFields`: which fields a manager owns, and where they are in an object.

A path has the segments of Kubernetes' FieldsV1: `f:NAME` for a field, and `k:KEYS`, `v:VALUE` or `i:INDEX`
for a list item.
"""

import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from jsonpointer import escape

from forge.plan.objects import Object

type FieldPath = tuple[str, ...]

MISSING: Final = object()


def owned_fields(live: Object, by: Callable[[Object], bool] = lambda _: True) -> set[FieldPath]:
    """Return the paths of the fields listed in those of an object's `managedFields` that *by* accepts."""
    entries = filter(by, live["metadata"].get("managedFields") or ())
    return paths_in(entry.get("fieldsV1") or {} for entry in entries)


def paths_in(field_sets: Iterable[Object]) -> set[FieldPath]:
    return {path for fields in field_sets for path in _members(fields, ())}


def value_at(obj: Object, path: FieldPath) -> Any:
    """Return the field's value, or MISSING."""
    value: Any = obj
    for segment in path:
        if (key := _key(value, segment)) is None:
            return MISSING
        value = value[key]
    return value


def pointer_to(obj: Object, path: FieldPath) -> str:
    """Return the field's JSON Pointer. A list item that is gone has the index `-`."""
    value: Any = obj
    tokens = []
    for segment in path:
        key = _key(value, segment)
        tokens.append(escape(segment[2:]) if segment.startswith("f:") else "-" if key is None else str(key))
        value = None if key is None else value[key]
    return "/" + "/".join(tokens)


def remove_field(obj: Object, path: FieldPath) -> None:
    """Delete the field at *path* from a Kubernetes object, in place.

    Does nothing if the field is missing, is a list item, or is a key that identifies its list item.
    """
    name, parent = path[-1][2:], value_at(obj, path[:-1])
    is_key = len(path) > 1 and path[-2].startswith("k:") and name in json.loads(path[-2][2:])
    if path[-1].startswith("f:") and isinstance(parent, dict) and not is_key:
        parent.pop(name, None)


def _members(fields: Object, path: FieldPath) -> Iterator[FieldPath]:
    for segment, inner in fields.items():
        if inner:
            yield from _members(inner, (*path, segment))
        else:
            yield path if segment == "." else (*path, segment)


def _key(value: object, segment: str) -> str | int | None:
    form, text = segment[0], segment[2:]
    if form == "f":
        return text if isinstance(value, dict) and text in value else None
    wanted = json.loads(text)
    for index, item in enumerate(value if isinstance(value, list) else ()):
        if form == "k":  # a manifest may leave a key to its default, such as a port's protocol
            if isinstance(item, dict) and all(item.get(name, key) == key for name, key in wanted.items()):
                return index
        elif wanted == (item if form == "v" else index):
            return index
    return None
