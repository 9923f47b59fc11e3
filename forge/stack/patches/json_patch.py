"""Make a JSON patch (RFC 6902) safe to repeat: leave out the operations whose work is done. No I/O."""

import copy
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from forge.plan.objects import Object
from forge.threads import IMPORT_LOCK

type Operation = Mapping[str, Any]

_WITH_VALUE = ("add", "replace", "test")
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


def _groups(operations: Sequence[Operation]) -> Iterator[list[Operation]]:
    """Yield the operations one by one, except that a flag and the value appended after it go together."""
    group: list[Operation] = []
    for operation in operations:
        if group and not _is_value_of(group[-1], operation):
            yield group
            group = []
        group.append(operation)
    if group:
        yield group


def _is_value_of(flag: Operation, value: Operation) -> bool:
    if not (
        flag["op"] == value["op"] == "add" and flag["path"] == value["path"] and flag["path"].endswith("/-")
    ):
        return False
    name, text = flag["value"], value["value"]
    if not (isinstance(name, str) and isinstance(text, str)):
        return False
    return name.startswith("-") and "=" not in name and not text.startswith("-")


def _holds(items: Sequence[Any], values: Sequence[Any]) -> bool:
    starts = range(len(items) - len(values) + 1)
    return any(_covers(list(items[start : start + len(values)]), list(values)) for start in starts)


def _covers(stored: Any, written: Any) -> bool:
    """Whether a stored value is the written one, apart from defaults that the server has added or dropped."""
    if isinstance(stored, dict) and isinstance(written, dict):
        return all(_covers(stored[key], one) if key in stored else not one for key, one in written.items())
    if isinstance(stored, list) and isinstance(written, list):
        return len(stored) == len(written) and all(map(_covers, stored, written, strict=True))
    return bool(stored == written)
