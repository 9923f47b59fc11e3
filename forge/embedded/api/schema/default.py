"""Apply schema defaults and drop nulls from non-nullable fields.

A default fills a missing field or replaces a disallowed null, and is itself defaulted. Nested defaults never
create their parent. Nulls are dropped when decoding, but not from the result of a server-side apply.
"""

import copy
from typing import Any, Final

from forge.embedded.api.schema.model import ABSENT, JSON, Schema

INT64_LIMIT: Final = 2**63  # larger numbers stay floats, as in Go's decoder


def default(obj: JSON, schema: Schema, *, drop_nulls: bool = True) -> JSON:
    """Return *obj* with defaults applied and whole floats in integer fields converted to int."""
    filled: JSON = _value(obj, schema, drop_nulls)
    return filled


def _value(value: Any, schema: Schema, drop_nulls: bool) -> Any:
    if isinstance(value, dict):
        return _map(value, schema, drop_nulls)
    if isinstance(value, list):
        items = schema.items
        return (
            [_value(_default_null(v, items), items, drop_nulls) for v in value]
            if items is not None
            else value
        )
    if (
        isinstance(value, float)
        and schema.type == "integer"
        and value.is_integer()
        and abs(value) < INT64_LIMIT
    ):
        return int(value)
    return value


def _default_null(value: Any, schema: Schema) -> Any:
    """Replace a disallowed null with its default, if there is one."""
    if value is None and not schema.nullable and schema.default is not ABSENT:
        return copy.deepcopy(schema.default)
    return value


def _map(value: JSON, schema: Schema, drop_nulls: bool) -> JSON:
    filled: JSON = {}
    for key, sent in value.items():
        below = schema.child(key)
        if below is None:
            filled[key] = sent
            continue
        given = _default_null(sent, below)
        if (
            given is None
            and drop_nulls
            and not below.nullable
            and key in schema.properties
            and _drops_null(below)
        ):
            continue
        filled[key] = _value(given, below, drop_nulls)
    for key, below in schema.properties.items():
        if key not in filled and below.default is not ABSENT:
            filled[key] = _value(copy.deepcopy(below.default), below, drop_nulls)
    return filled


def _drops_null(schema: Schema) -> bool:
    """Return whether a null sent for a non-nullable field with this schema is removed from the object.

    Nulls are kept only in fields that have no type and set x-kubernetes-preserve-unknown-fields.
    """
    return not (schema.preserve and not schema.type)
