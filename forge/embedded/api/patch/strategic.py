"""Strategic merge patch for built-in kinds, which merges lists by their declared merge key.

$patch: replace, delete or merge a map or list item
$retainKeys: keep only these keys of a map
$setElementOrder/LIST: set the order of a list
$deleteFromPrimitiveList/LIST: remove values from a list of scalars

See `order` for the order of merged lists.
"""

import copy
from typing import Any, Final

from forge.embedded.api.patch.errors import decode_error, json_kind, malformed_patch, too_deep
from forge.embedded.api.patch.order import arrange, check_order
from forge.embedded.api.patch.typecheck import check_types
from forge.embedded.api.schema.causes import go_str
from forge.embedded.api.schema.model import JSON, Schema

DIRECTIVE: Final = "$patch"
RETAIN: Final = "$retainKeys"
ORDER: Final = "$setElementOrder/"
DELETE: Final = "$deleteFromPrimitiveList/"
UNTYPED: Final = Schema()


def apply_strategic(doc: JSON, patch: Any, schema: Schema) -> JSON:
    """Return a patched copy of *doc*.

    Raises PatchRejected if the patch is malformed or the result does not match its Go type.
    """
    if not isinstance(patch, dict):
        raise decode_error(
            f"json: cannot unmarshal {json_kind(patch)} into Go value of type map[string]interface {{}}"
        )
    try:
        merged = _merge_map(copy.deepcopy(doc), copy.deepcopy(patch), schema)
        check_types(merged, schema, patch)
    except RecursionError:
        raise too_deep() from None
    return merged


def _merge_map(live: JSON, patch: JSON, schema: Schema) -> JSON:
    if DIRECTIVE in patch:
        return _apply_map_directive(patch)
    _retain(live, patch)
    _apply_element_order(live, patch, schema)
    for key, value in patch.items():
        _merge_key(live, key, value, schema)
    return live


def _apply_map_directive(patch: JSON) -> JSON:
    directive = patch.pop(DIRECTIVE)
    if directive == "replace":
        return patch
    if directive == "delete":
        return {}
    raise malformed_patch(
        f"unknown patch type: {go_str(directive)} in map: {go_str({DIRECTIVE: directive, **patch})}"
    )


def _retain(live: JSON, patch: JSON) -> None:
    if RETAIN not in patch:
        return
    kept = patch.pop(RETAIN)
    named = [k for k, v in patch.items() if v is not None and not k.startswith((ORDER, DELETE))]
    if not isinstance(kept, list) or any(k not in kept for k in named):
        raise malformed_patch(
            "invalid patch format of $retainKeys: the list must include every key of the patch"
        )
    for key in [k for k in live if k not in kept]:
        del live[key]


def _apply_element_order(live: JSON, patch: JSON, schema: Schema) -> None:
    """Merge into *live* each list for which *patch* has a `$setElementOrder` directive, in that order.

    These lists and their directives are then removed from *patch*, so that they are not merged twice.
    """
    for marker in [k for k in patch if k.startswith(ORDER)]:
        order = patch.pop(marker)
        key = marker.removeprefix(ORDER)
        if not isinstance(order, list):
            raise malformed_patch("invalid patch format of $setElementOrder list: expected a list")
        before, change = live.get(key), patch.pop(key, None)
        below = schema.child(key) or UNTYPED
        if not isinstance(before, (list, type(None))) or not isinstance(change, (list, type(None))):
            raise malformed_patch(f"invalid patch format: {key} is not a list")
        check_order(change or [], order, below.merge_key)
        if before is None and change is None:
            continue
        if before is None:
            merged = _strip_directives(change)
        else:
            merged = before if change is None else _merge_list(copy.copy(before), change, below)
        live[key] = arrange(merged, order, before or [], below.merge_key)


def _merge_key(live: JSON, key: str, value: Any, schema: Schema) -> None:
    deleting = key.startswith(DELETE)
    if deleting:
        key = key.removeprefix(DELETE)
        if not isinstance(value, list):
            raise malformed_patch("invalid patch format of $deleteFromPrimitiveList: expected a list")
        if isinstance(live.get(key), list):
            live[key] = [v for v in live[key] if v not in value]
        return
    if value is None:
        live.pop(key, None)
        return
    before = live.get(key)
    below = schema.child(key) or UNTYPED
    if isinstance(before, dict) and isinstance(value, dict):
        live[key] = _merge_map(before, value, below)
    elif isinstance(before, list) and isinstance(value, list):
        live[key] = _merge_list(before, value, below)
    else:
        live[key] = _strip_directives(_without_nulls(value))


def _merge_list(live: list[Any], patch: list[Any], schema: Schema) -> list[Any]:
    if not schema.merge:
        return patch
    if not live and not patch:
        return live
    if any(isinstance(item, dict) for item in (*live, *patch)):
        return _merge_maps(live, patch, schema)
    merged = list(dict.fromkeys((*live, *patch))) if _scalar((*live, *patch)) else patch
    return arrange(merged, patch, live, "")


def _scalar(items: tuple[Any, ...]) -> bool:
    return all(isinstance(i, (str, int, float, bool)) for i in items)


def _merge_maps(live: list[Any], patch: list[Any], schema: Schema) -> list[Any]:
    key = schema.merge_key
    if not key:
        raise malformed_patch(f"cannot merge lists without merge key for {schema.go}")
    if not all(isinstance(item, dict) for item in (*live, *patch)):
        raise malformed_patch("list elements must all have the same type")
    live, plain = _apply_list_directives(live, patch, key)
    merged = list(live)
    for item in plain:
        if key not in item:
            raise malformed_patch(f"map: {go_str(item)} does not contain declared merge key: {key}")
        at = next((i for i, m in enumerate(merged) if m.get(key) == item[key]), None)
        if at is None:
            merged.append(_strip_directives(_without_nulls(item)))
        else:
            merged[at] = _merge_map(dict(merged[at]), item, schema.items or UNTYPED)
    return arrange(merged, plain, live, key)


def _apply_list_directives(live: list[JSON], patch: list[JSON], key: str) -> tuple[list[JSON], list[JSON]]:
    """Apply the `$patch` directives among the items of a strategic merge patch's list.

    Returns the list to merge into, and the patch items that remain to be merged. `delete` removes the live
    item with the same merge key. With `replace`, the patch's ordinary items become the list, and none remain.
    """
    plain, replace = [], False
    for item in patch:
        directive = item.get(DIRECTIVE)
        if DIRECTIVE not in item:
            plain.append(item)
        elif directive == "replace":
            replace = True
        elif directive == "delete":
            if key not in item:
                raise malformed_patch(f"map: {go_str(item)} does not contain declared merge key: {key}")
            live = [m for m in live if m.get(key) != item[key]]
        elif directive == "merge":
            raise malformed_patch("merging lists cannot yet be specified in the patch")
        else:
            raise malformed_patch(f"unknown patch type: {go_str(directive)} in map: {go_str(item)}")
    return (plain, []) if replace else (live, plain)


def _strip_directives(value: Any) -> Any:
    """Remove strategic merge directives from a patch value for a field that the object does not have.

    A map whose $patch is not `replace` becomes empty, and list items with a $patch are dropped.
    """
    if isinstance(value, dict):
        if value.get(DIRECTIVE, "replace") != "replace":
            return {}
        return {
            k: _strip_directives(v)
            for k, v in value.items()
            if k not in (DIRECTIVE, RETAIN) and not k.startswith((ORDER, DELETE))
        }
    if isinstance(value, list):
        return [_strip_directives(v) for v in value if not (isinstance(v, dict) and DIRECTIVE in v)]
    return value


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: _without_nulls(v) for k, v in value.items() if v is not None}
    return value
