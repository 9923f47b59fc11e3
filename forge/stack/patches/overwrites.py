"""Work out which fields a patch changes in an object, and put their earlier values back. No I/O.

A path has a key for each mapping. In a list it has `{"name": NAME}` if the items have distinct names, and
`{"items": [...]}` for an item that was added to any other list, or for a flag with its value. None stands for
a missing field.
"""

import copy
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from forge.plan.objects import Object
from forge.stack.patches.added_items import AddedItem, by_name, has_names, named_additions
from forge.stack.patches.dns_zones import without_own_zones
from forge.stack.patches.json_patch import is_value_of
from praxis_frozen import Frozen

type Segment = str | dict[str, Any]

_PATCHABLE_METADATA = ("labels", "annotations", "finalizers", "ownerReferences")


class Overwrite(Frozen):
    """One field that a patch changes from `old` to `new`. `position` is the index of a deleted list item."""

    path: Sequence[Segment]
    old: Any
    new: Any
    position: int = 0


def patchable(live: Object) -> Object:
    """Return a copy of an object without its status, the server's own metadata, and Forge's DNS zones."""
    live = without_own_zones(live)
    metadata = {key: value for key, value in live["metadata"].items() if key in _PATCHABLE_METADATA}
    content = {key: value for key, value in live.items() if key not in ("apiVersion", "kind", "status")}
    return copy.deepcopy(content | {"metadata": {"labels": {}, "annotations": {}} | metadata})


def overwrites(before: Any, after: Any, path: Sequence[Segment] = ()) -> Iterator[Overwrite]:
    """Yield the differences between two versions of an object, each as deep as it can be located."""
    if before == after:
        return
    if isinstance(before, dict) and isinstance(after, dict):
        for key in before | after:
            yield from overwrites(before.get(key), after.get(key), [*path, key])
    elif has_names(before) and has_names(after):
        old = by_name(before)
        new = by_name(after)
        for position, name in enumerate(old | new):
            if name in new:
                yield from overwrites(old.get(name), new[name], [*path, {"name": name}])
            else:
                yield Overwrite([*path, {"name": name}], old[name], None, position)
    elif added := _added_items(before, after):
        yield from (Overwrite([*path, {"items": run}], None, run) for run in _runs(added))
    else:
        yield Overwrite(list(path), before, after)


def restored(content: Object, changes: Iterable[Overwrite]) -> Object:
    """Return a copy of *content* with each change taken back, if its field still has the patch's value."""
    result = copy.deepcopy(content)
    for change in changes:
        parent = value_at(result, change.path[:-1])
        present = value_at(result, change.path)
        if present == change.new:
            _put(parent, change.path[-1], copy.deepcopy(change.old), change.position)
        elif change.old is None and not _has_name(change.path[-1]):
            # Others have added to the mapping or list that the patch created, and their part stays.
            _put(parent, change.path[-1], _without(present, change.new), 0)
    return result


def items_shown_by(changes: Sequence[Overwrite], body: Any) -> list[AddedItem]:
    """Return the named items of a JSON patch that its *changes* show it to have added.

    It completes a saved patch that lacks this record. Each item counts as the only one of its kind.
    """
    shown: list[AddedItem] = []
    for path, value in named_additions(body):
        name = value["name"]
        gained = 0
        for change in changes:
            keys = [segment for segment in change.path if isinstance(segment, str)]
            if keys == [key for key in path.split("/")[1:] if not key.isdigit()][: len(keys)]:
                gained += _count_named(change.new, name) - _count_named(change.old, name)
        if gained > sum((one.path, one.value["name"]) == (path, name) for one in shown):
            shown.append(AddedItem(path, value, 1))
    return shown


def _count_named(value: Any, name: Any) -> int:
    """Count the outermost mappings with this name in a value."""
    if isinstance(value, dict):
        return 1 if value.get("name") == name else _count_named(list(value.values()), name)
    return sum(_count_named(inner, name) for inner in value) if isinstance(value, list) else 0


def value_at(content: Any, path: Sequence[Segment]) -> Any:
    for segment in path:
        key = _key(content, segment)
        if key is None:
            return None
        content = content[key]
    return content


def _has_name(segment: Segment) -> bool:
    return isinstance(segment, dict) and "name" in segment


def _added_items(before: Any, after: Any) -> list[Any]:
    """Return the new items of a list that has only grown, and otherwise none."""
    if not (isinstance(before, list) and isinstance(after, list)):
        return []
    added = []
    kept = 0
    for item in after:
        if kept < len(before) and item == before[kept]:
            kept += 1
        else:
            added.append(item)
    return added if kept == len(before) else []


def _runs(items: Iterable[Any]) -> list[list[Any]]:
    """Keep each flag with its value, because a value such as `true` may also follow another flag."""
    runs: list[list[Any]] = []
    for item in items:
        if runs and is_value_of(runs[-1][-1], item):
            runs[-1].append(item)
        else:
            runs.append([item])
    return runs


def _key(parent: Any, segment: Segment) -> str | int | slice | None:
    if isinstance(segment, str):
        return segment if isinstance(parent, dict) and segment in parent else None
    if not isinstance(parent, list):
        return None
    # An added item may equal an earlier one, as a repeated flag does, so the search begins at the end.
    for index in reversed(range(len(parent))):
        item = parent[index]
        if "items" in segment and parent[index : index + len(segment["items"])] == segment["items"]:
            return slice(index, index + len(segment["items"]))
        if "name" in segment and isinstance(item, dict) and item.get("name") == segment["name"]:
            return index
    return None


def _put(parent: Any, segment: Segment, value: Any, position: int) -> None:
    key = _key(parent, segment)
    if value is None:
        if key is not None:
            del parent[key]
    elif key is not None:
        parent[key] = value
    elif isinstance(segment, str) and isinstance(parent, dict):
        parent[segment] = value
    elif not isinstance(segment, str) and isinstance(parent, list):
        parent.insert(position, value)


def _without(present: Any, added: Any) -> Any:
    """Return a value without the parts that equal *added*, or None if nothing else is left."""
    if present == added:
        return None
    if isinstance(present, dict) and isinstance(added, dict):
        rest = {key: _without(value, added.get(key)) for key, value in present.items()}
        return {key: value for key, value in rest.items() if value is not None} or None
    if isinstance(present, list) and isinstance(added, list):
        return [item for item in present if item not in added] or None
    return present
