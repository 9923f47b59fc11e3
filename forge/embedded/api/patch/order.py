"""Item order in a strategically merged list.

Patched items keep the patch's order and the others keep the live order. An unpatched item goes before the
first patched item that followed it in the live list.
"""

from typing import Any

from forge.embedded.api.patch.errors import malformed_patch
from forge.embedded.api.schema.causes import go_str


def arrange(merged: list[Any], order: list[Any], live: list[Any], key: str) -> list[Any]:
    """Order the items of a list after a strategic merge patch.

    Items that appear in *order*, the patch's list, follow that order. The others keep their order in *live*,
    the list before the patch. *key* is the merge key, or "" for a list of scalars.
    """
    places, before = _positions(order, key), _positions(live, key)
    named = [item for item in merged if _identity(item, key) in places]
    others = [item for item in merged if _identity(item, key) not in places]
    named.sort(key=lambda item: places[_identity(item, key)])
    others.sort(key=lambda item: before.get(_identity(item, key), len(live)))
    return _interleave(others, named, before, key)


def _interleave(others: list[Any], named: list[Any], before: dict[Any, int], key: str) -> list[Any]:
    woven = []
    while others and named:
        left, right = before.get(_identity(others[0], key)), before.get(_identity(named[0], key))
        first = left is not None and right is not None and left < right
        woven.append((others if first else named).pop(0))
    return woven + others + named


def _positions(items: list[Any], key: str) -> dict[Any, int]:
    places: dict[Any, int] = {}
    for index, item in enumerate(items):
        places.setdefault(_identity(item, key), index)
    return places


def _identity(item: Any, key: str) -> Any:
    """Return the value that identifies a list item in a strategic merge: its field *key*, or the item.

    The item itself is used if it is not a map or there is no merge key.
    """
    named = item.get(key) if key and isinstance(item, dict) else item
    return named if isinstance(named, (str, int, float, bool, type(None))) else go_str(named)


def check_order(patch: list[Any], order: list[Any], key: str) -> None:
    """Raise PatchRejected unless a patch's list items appear in its `$setElementOrder` list, in order.

    Items with a `$patch` directive are ignored, and an empty *order* allows anything.
    """
    kept = [item for item in patch if not (isinstance(item, dict) and "$patch" in item)]
    if not kept or not order:
        return
    waiting = [_identity(item, key) for item in kept]
    for item in order:
        if waiting and waiting[0] == _identity(item, key):
            waiting.pop(0)
    if waiting:
        raise malformed_patch(
            f"The order in patch list:\n{go_str(patch)}\n doesn't match $setElementOrder list:\n"
            f"{go_str(order)}\n"
        )
