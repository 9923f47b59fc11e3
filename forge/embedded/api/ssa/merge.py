"""Merge an applied configuration into a live object, and remove fields from it.

List items that only the live object has keep their order, and items in both follow the applied order.
"""

from typing import Any

from forge.embedded.api.schema.model import ABSENT, Schema
from forge.embedded.api.ssa.fieldset import FieldSet
from forge.embedded.api.ssa.shapes import (
    ValueShape,
    as_list,
    as_map,
    child,
    item_type,
    shape,
    step_of,
    steps_of,
)


def merge(live: Any, applied: Any, schema: Schema) -> Any:
    """Return *live* with the values of a server-side apply merged in, without modifying either.

    Maps are merged by key, and sets and list-maps by item. Atomic values are replaced. The result is ABSENT,
    the marker for a missing value, if both are.
    """
    if applied is ABSENT:
        return live
    if live is ABSENT:
        live = None
    kind = shape(schema, applied)
    if kind is ValueShape.MAP and (as_map(live) or as_map(applied)):
        return _maps(as_map(live), as_map(applied), schema)
    if kind is ValueShape.LIST and (as_list(live) or as_list(applied)):
        return _lists(as_list(live), as_list(applied), schema)
    return applied


def _maps(live: dict[str, Any], applied: dict[str, Any], schema: Schema) -> dict[str, Any]:
    merged = dict(live)
    for key, value in applied.items():
        merged[key] = merge(live.get(key, ABSENT), value, child(schema, key))
    return merged


def _lists(live: list[Any], applied: list[Any], schema: Schema) -> list[Any]:
    left = [(_step(item, schema) or f"i:{index}", item) for index, item in enumerate(live)]
    right = list(steps_of(applied, schema))
    mine = dict(reversed(left))
    theirs = dict(reversed(right))
    shared = [step for step, _ in right if step in mine]
    types, out, done = item_type(schema), [], set()
    at = to = 0
    while at < len(left) or to < len(right):
        if at < len(left):
            step, item = left[at]
            if step not in theirs:
                out.append(item)
                at += 1
                continue
            if step in done or (_other_first(step, right, to, shared)):
                at += 1
                continue
        step, item = right[to]
        out.append(merge(mine.get(step, ABSENT), item, types))
        done.add(step)
        at += at < len(left) and left[at][0] == step
        to += 1
        if shared and shared[0] == step:
            shared.pop(0)
    return out


def _other_first(step: str, right: list[tuple[str, Any]], to: int, shared: list[str]) -> bool:
    """Return whether a list merge must postpone the live item *step*, because the apply reorders it.

    That is so if the applied list *right*, from the index *to* on, has another item before it that is also in
    the live list. *shared* holds the keys of the items in both lists that are not merged yet.
    """
    return to < len(right) and right[to][0] != step and bool(shared) and shared[0] != step


def remove(value: Any, gone: FieldSet, schema: Schema) -> Any:
    """Return *value* without the fields in *gone*. Maps and lists that become empty are kept."""
    match shape(schema, value):
        case ValueShape.MAP if isinstance(value, dict) and value:
            return _remove_keys(value, gone, schema)
        case ValueShape.LIST if isinstance(value, list) and value:
            return _remove_items(value, gone, schema)
    return value


def _remove_keys(value: dict[str, Any], gone: FieldSet, schema: Schema) -> dict[str, Any]:
    kept = {}
    for key, inner in value.items():
        step = f"f:{key}"
        if gone.has(step):
            continue
        below = gone.below(step)
        kept[key] = remove(inner, below, child(schema, key)) if below else inner
    return kept


def _remove_items(value: list[Any], gone: FieldSet, schema: Schema) -> list[Any]:
    kept = []
    for item in value:
        step = _step(item, schema)
        if gone.has(step):
            continue
        below = gone.below(step)
        kept.append(remove(item, below, item_type(schema)) if below else item)
    return kept


def _step(item: Any, schema: Schema) -> str:
    try:
        return step_of(item, schema)
    except ValueError:
        return ""
