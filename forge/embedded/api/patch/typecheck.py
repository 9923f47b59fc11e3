"""Check that the result of a strategic merge still matches its Go type."""

from typing import Any, Final

from forge.embedded.api.patch.errors import type_error
from forge.embedded.api.schema.model import Schema

TYPES: Final = {"map": "map[string]interface {}", "slice": "[]interface {}"}


def check_types(merged: Any, schema: Schema, patch: Any) -> None:
    """Raise PatchRejected if a value in the patched object *merged* has another type than *schema* says.

    The error describes the first mismatch and quotes *patch*.
    """
    if error := _first_error(merged, schema):
        raise type_error(patch, error)


def _first_error(value: Any, schema: Schema) -> str:
    if value is None or schema.int_or_string:
        return ""
    if schema.type == "array":
        if not isinstance(value, list):
            return f"cannot restore slice from {_kind(value)}"
        items = schema.items or Schema()
        return next((error for item in value if (error := _first_error(item, items))), "")
    if schema.type == "object" and not schema.preserve:
        return _map(value, schema)
    return _scalar(value, schema)


def _map(value: Any, schema: Schema) -> str:
    if not isinstance(value, dict):
        if schema.additional is not None:
            return f"cannot restore map from {_kind(value)}"
        return f"cannot restore struct from: {_kind(value)}"
    known = ((value[key], below) for key in value if (below := schema.child(key)) is not None)
    return next((error for item, below in known if (error := _first_error(item, below))), "")


def _scalar(value: Any, schema: Schema) -> str:
    fits = {
        "string": lambda v: isinstance(v, str),
        "boolean": lambda v: isinstance(v, bool),
        "integer": lambda v: isinstance(v, (int, float)) and not isinstance(v, bool),
        "number": lambda v: isinstance(v, (int, float)) and not isinstance(v, bool),
    }.get(schema.type)
    if fits is None or fits(value):
        return ""
    return f"cannot convert {TYPES.get(_kind(value), _kind(value))} to {schema.go or schema.type}"


def _kind(value: Any) -> str:
    """Return Go's reflect.Kind for a JSON value."""
    if isinstance(value, bool):
        return "bool"
    kinds = ((dict, "map"), (list, "slice"), (str, "string"), (int, "int64"), (float, "float64"))
    return next((word for kind, word in kinds if isinstance(value, kind)), "invalid")
