"""Classify values as maps, lists or leaves for server-side apply.

Without a declared type, maps are granular and lists are atomic, as in kube-apiserver.
"""

from collections.abc import Iterator
from enum import Enum
from typing import Any, Final

from forge.embedded.api.schema.model import ABSENT, Schema
from forge.embedded.api.ssa.fieldset import compact

DEDUCED: Final = Schema(preserve=True)


class ValueShape(Enum):
    """How server-side apply tracks the ownership of a value: by map key, by list item, or as a whole."""

    MAP = "map"
    LIST = "list"
    LEAF = "leaf"


class ListKeyError(ValueError):
    """A list-map or set item has no valid key. The message is kube-apiserver's."""


def shape(schema: Schema, value: Any) -> ValueShape:
    """Return whether server-side apply owns *value* by map key, by list item, or as a whole (a leaf).

    Atomic lists and maps are leaves.
    """
    if schema.int_or_string:
        return ValueShape.LEAF
    if schema.type == "object":
        return ValueShape.LEAF if schema.map_type == "atomic" else ValueShape.MAP
    if schema.type == "array":
        return ValueShape.LEAF if schema.list_atomic else ValueShape.LIST
    if not schema.type and isinstance(value, dict):
        return ValueShape.MAP
    return ValueShape.LEAF


def child(schema: Schema, key: str) -> Schema:
    """Return the schema of the value at *key* in a map, or an accept-anything schema if it has none."""
    found = schema.child(key)
    return DEDUCED if found is None else found


def item_type(schema: Schema) -> Schema:
    return schema.items or DEDUCED


def step_of(item: Any, schema: Schema) -> str:
    """Return the FieldsV1 path element that identifies a list item, such as `k:{"name":"a"}`.

    Raises ListKeyError if the item has no valid key.
    """
    return _map_item_step(item, schema) if schema.list_type == "map" else _set_item_step(item)


def steps_of(items: list[Any], schema: Schema) -> Iterator[tuple[str, Any]]:
    """Yield each list item with the FieldsV1 path element that identifies it, as (element, item).

    Items without a valid key are skipped.
    """
    for item in items:
        try:
            yield step_of(item, schema), item
        except ListKeyError:
            continue


def _map_item_step(item: Any, schema: Schema) -> str:
    if item is None:
        raise ListKeyError("associative list with keys may not have a null element")
    if not isinstance(item, dict):
        raise ListKeyError("associative list with keys may not have non-map elements")
    named = {}
    for key in schema.list_keys:
        value = item.get(key, ABSENT)
        if value is ABSENT:
            value = child(item_type(schema), key).default
        if value is ABSENT:
            raise ListKeyError(
                f'associative list with keys has an element that omits key field "{key}"'
                " (and doesn't have default value)"
            )
        named[key] = value
    return f"k:{compact(named)}"


def _set_item_step(item: Any) -> str:
    if item is None:
        raise ListKeyError("associative list without keys has an element that's a null")
    if isinstance(item, dict):
        raise ListKeyError("associative list without keys has an element that's a map type")
    if isinstance(item, list):
        raise ListKeyError("not supported: associative list with lists as elements")
    return f"v:{compact(item)}"


def json_equal(left: Any, right: Any) -> bool:
    """Compare JSON values: 1 equals 1.0, but true does not equal 1."""
    if isinstance(left, bool) or isinstance(right, bool):
        return left is right
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(json_equal(v, right[k]) for k, v in left.items())
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(json_equal, left, right, strict=False))
    return bool(left == right)


def as_map(value: Any) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}


def as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else []
