"""Record the named list items that a JSON patch has added, so that it recognizes them later. No I/O.

A controller may add fields to such an item. But a name is no key in many lists, such as a route's backends,
so an item with that name and more fields may just as well be someone else's.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from forge.plan.objects import Object
from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen


class AddedItem(Frozen):
    """An item with a `name` that a patch has added to the list at the JSON pointer `path`.

    Attributes:
        value: The item as the patch has it.
        lookalikes: How many items had all fields of `value` after the patch. If there are fewer now, the
            remaining ones may be someone else's.
    """

    path: str
    value: dict[str, Any]
    lookalikes: int

    def is_in(self, items: Sequence[Any]) -> bool:
        return bool(namesakes(items, self.value)) and _lookalikes(items, self.value) >= self.lookalikes


def named_additions(body: Any) -> Iterator[tuple[str, Object]]:
    """Yield the list's path and the value of each `add` of a patch that inserts an item with a name."""
    for operation in body if isinstance(body, list) else ():
        path, _, index = operation["path"].rpartition("/")
        value = operation.get("value")
        is_item = index == "-" or index.isdigit()
        if operation["op"] == "add" and is_item and isinstance(value, dict) and "name" in value:
            yield path, value


def added_by(body: Any, patched: Object) -> list[AddedItem]:
    """Return the record of a patch's named items, given the object as the patch has left it."""
    return [
        AddedItem(path, value, _lookalikes(_list_at(patched, path), value))
        for path, value in named_additions(body)
    ]


def still_in(added: Iterable[AddedItem], live: Object) -> list[AddedItem]:
    return [item for item in added if item.is_in(_list_at(live, item.path))]


def namesakes(items: Sequence[Any], written: Mapping[str, Any]) -> list[Object]:
    return [one for one in items if isinstance(one, dict) and one.get("name") == written.get("name")]


def has_only_gained(present: Any, as_stored: Any, written: Any) -> bool:
    """Whether a value equals *as_stored*, the server's form of *written*, in each written field."""
    if written and all(isinstance(one, dict) for one in (present, as_stored, written)):
        return all(has_only_gained(present.get(key), as_stored.get(key), written[key]) for key in written)
    if written and all(map(has_names, (present, as_stored, written))):
        return has_only_gained(by_name(present), by_name(as_stored), by_name(written))
    return bool(present == as_stored)


def has_names(value: Any) -> bool:
    """Whether a value is a list of items with distinct names."""
    if not isinstance(value, list) or not all(isinstance(item, dict) for item in value):
        return False
    return len({item.get("name") for item in value if isinstance(item.get("name"), str)}) == len(value)


def by_name(items: Sequence[Object]) -> dict[str, Object]:
    return {item["name"]: item for item in items}


def _lookalikes(items: Sequence[Any], written: Object) -> int:
    return sum(has_only_gained(item, written, written) for item in items)


def _list_at(live: Object, path: str) -> list[Any]:
    with IMPORT_LOCK:
        from jsonpointer import resolve_pointer

    found = resolve_pointer(live, path, None)
    return found if isinstance(found, list) else []
