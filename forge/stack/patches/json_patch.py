"""Make a JSON patch (RFC 6902) safe to repeat: leave out the operations whose work is done. No I/O."""

import copy
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from forge.plan.objects import Object
from forge.threads import IMPORT_LOCK

type Operation = Mapping[str, Any]

_WITH_VALUE = ("add", "replace", "test")
_QUANTITIES = ("limits", "requests", "sizeLimit", "divisor")
_MAPPINGS = ("data", "stringData", "binaryData", "labels", "annotations")
"""The fields whose keys may be numbers, which are then no indexes."""


def mistake_in(operation: Operation) -> tuple[str, str] | None:
    """Return what is wrong with an operation and how to correct it, or None if it can be repeated."""
    name, path = operation.get("op"), operation.get("path")
    if name in ("move", "copy"):
        return f"`{name}` would give another result at each `up`", "use `add` with the value, and `remove`"
    if name not in (*_WITH_VALUE, "remove") or not isinstance(path, str) or not path.startswith("/"):
        return (
            "each operation needs `op` and `path`",
            "for example {op: replace, path: /spec/replicas, value: 2}",
        )
    if name in _WITH_VALUE and "value" not in operation:
        return f"`{name}` needs a value", ""
    *_, parent, last = path.split("/")
    if name == "remove" and (last.isdigit() or last == "-") and parent not in _MAPPINGS:
        help_ = "replace the whole list, or write a mapping with `$patch: delete` on the item"
        return "removing by index would remove another item at each `up`", help_
    return None


def appends(patch: Any) -> bool:
    """Whether a patch adds to the end of a list, so that its result depends on the patches before it."""
    return isinstance(patch, list) and any(one["op"] == "add" and one["path"].endswith("/-") for one in patch)


def needed_operations(operations: Sequence[Operation], live: Object) -> list[Operation]:
    """Return the operations to send, or none if the object is as they would leave it."""
    with IMPORT_LOCK:
        import jsonpatch
        from jsonpointer import JsonPointerException, resolve_pointer

    patched = copy.deepcopy(live)
    needed: list[Operation] = []
    is_broken = False
    for group in _groups(operations):
        first = group[0]
        parent = resolve_pointer(patched, first["path"].rpartition("/")[0], None)
        if first["op"] == "remove" and resolve_pointer(patched, first["path"], None) is None:
            continue
        if (
            first["op"] == "add"
            and isinstance(parent, list)
            and _holds(parent, [op["value"] for op in group])
        ):
            continue
        needed += group
        if first["op"] == "test":
            continue  # it may test for the value that an earlier run has replaced
        is_applied = False
        with suppress(jsonpatch.JsonPatchException, JsonPointerException, TypeError):
            jsonpatch.apply_patch(patched, copy.deepcopy(group), in_place=True)
            is_applied = True
        is_broken = is_broken or not is_applied
    # The API server explains an operation that fails.
    return needed if is_broken or patched != live else []


def first_failure(operations: Sequence[Operation], live: Object) -> str:
    """Name the first operation that does not fit the object, without its value, or return ""."""
    with IMPORT_LOCK:
        import jsonpatch
        from jsonpointer import JsonPointerException

    for operation in operations:
        try:
            live = jsonpatch.apply_patch(live, [operation])
        except jsonpatch.JsonPatchException, JsonPointerException, TypeError:
            return f"`{operation['op']}` of {operation['path']} does not fit the object"
    return ""


def _groups(operations: Sequence[Operation]) -> Iterator[list[Operation]]:
    """Yield the operations one by one, except that a flag and the value appended after it go together."""
    group: list[Operation] = []
    for operation in operations:
        if group and not _appends_value(group[-1], operation):
            yield group
            group = []
        group.append(operation)
    if group:
        yield group


def _appends_value(flag: Operation, value: Operation) -> bool:
    if not (
        flag["op"] == value["op"] == "add" and flag["path"] == value["path"] and flag["path"].endswith("/-")
    ):
        return False
    return is_value_of(flag["value"], value["value"])


def is_value_of(name: Any, text: Any) -> bool:
    """Whether two neighbours in a list are a flag and its value, as in `--level 2`."""
    if not (isinstance(name, str) and isinstance(text, str)):
        return False
    return name.startswith("-") and "=" not in name and not text.startswith("-")


def _holds(items: Sequence[Any], values: Sequence[Any]) -> bool:
    starts = range(len(items) - len(values) + 1)
    return any(_covers(list(items[start : start + len(values)]), list(values)) for start in starts)


def _covers(stored: Any, written: Any) -> bool:
    """Whether a stored value is the written one, apart from defaults that the server has added or dropped."""
    if isinstance(stored, dict) and isinstance(written, dict):
        return all(_has_field(stored, key, one) for key, one in written.items())
    if isinstance(stored, list) and isinstance(written, list):
        return len(stored) == len(written) and all(map(_covers, stored, written, strict=True))
    return bool(stored == written)


def _has_field(stored: Mapping[str, Any], key: str, written: Any) -> bool:
    if key not in stored:
        return not written
    if key in _QUANTITIES:  # the server stores 0.5 as 500m
        with suppress(ValueError):
            return _covers(_amounts(stored[key]), _amounts(written))
    return _covers(stored[key], written)


def _amounts(value: Any) -> Any:
    with IMPORT_LOCK:
        from kubernetes.utils.quantity import parse_quantity

    if isinstance(value, dict):
        return {key: _amounts(one) for key, one in value.items()}
    return parse_quantity(str(value))
