"""Make a JSON patch (RFC 6902) safe to repeat: leave out the operations whose work is done. No I/O."""

import copy
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from forge.plan.objects import Object
from forge.stack.patches.added_items import AddedItem, has_only_gained, namesakes
from forge.threads import IMPORT_LOCK

type Operation = Mapping[str, Any]
type DryRun = Callable[[Operation], Object | None]
"""Returns the live object as the server would store it after one operation, or None if the server refuses."""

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


def appends(patch: Any) -> bool:
    """Whether a patch adds to the end of a list, so that its result depends on the patches before it."""
    return isinstance(patch, list) and any(one["op"] == "add" and one["path"].endswith("/-") for one in patch)


def needed_operations(
    operations: Sequence[Operation], live: Object, dry_run: DryRun, added: Collection[AddedItem] = ()
) -> list[Operation]:
    """Return the operations to send, or none if the object is as they would leave it.

    *added* has the items that the lab is recorded to have added to this object.
    """
    with IMPORT_LOCK:
        import jsonpatch
        from jsonpointer import JsonPointerException, resolve_pointer

    patched = copy.deepcopy(live)
    needed: list[Operation] = []
    is_broken = False
    for group in _groups(operations):
        first = group[0]
        parent_path = first["path"].rpartition("/")[0]
        parent = resolve_pointer(patched, parent_path, None)
        if first["op"] == "remove" and resolve_pointer(patched, first["path"], None) is None:
            continue
        if first["op"] == "add" and isinstance(parent, list):
            if _has_run(parent, [op["value"] for op in group]):
                continue
            if isinstance(first["value"], dict) and _has_item(
                parent, first["value"], parent_path, live, dry_run, added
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


def _has_run(items: Sequence[Any], values: Sequence[Any]) -> bool:
    starts = range(len(items) - len(values) + 1)
    return any(items[start : start + len(values)] == values for start in starts)


def _has_item(
    items: Sequence[Any],
    written: Object,
    path: str,
    live: Object,
    dry_run: DryRun,
    added: Collection[AddedItem],
) -> bool:
    """Whether the list at *path* has an item as the server would store it, with its defaults and spellings.

    An item with a name may also have gained fields, if it is known to be the same item: *added* shows that
    the patch has added it, or the server allows only one of that name.
    """
    with IMPORT_LOCK:
        from jsonpointer import resolve_pointer

    stored_items = resolve_pointer(live, path, None)
    if not isinstance(stored_items, list):
        return False
    candidates = namesakes(items, written)
    is_own = any((one.path, one.value) == (path, written) and one.is_in(items) for one in added)
    if is_own and any(has_only_gained(one, written, written) for one in candidates):
        return True

    def list_after(operation: str, index: int | str) -> list[Any]:
        result = dry_run({"op": operation, "path": f"{path}/{index}", "value": written})
        found = resolve_pointer(result, path, None) if result else None
        return found if isinstance(found, list) else []

    for index in reversed(range(len(stored_items))):
        if stored_items[index] not in candidates:
            continue
        # The server is asked to replace an item, because it may refuse to add a second one of the same name.
        replaced = list_after("replace", index)
        # The server refuses or drops a duplicate, so the item may be one of the other candidates.
        if len(replaced) != len(stored_items):
            continue
        as_stored = replaced[index]
        if as_stored in candidates:
            return True
        if "name" not in written or not any(has_only_gained(one, as_stored, written) for one in candidates):
            return False
        return is_own or len(list_after("add", "-")) <= len(stored_items)
    return False
