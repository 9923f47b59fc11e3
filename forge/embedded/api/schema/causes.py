"""Build the field errors (the `causes` of a Kubernetes Status) that schema validation reports.

Messages are worded as in kube-apiserver, with values formatted as Go prints them.
"""

import json
from collections.abc import Iterable
from typing import Any

from forge.embedded.api.schema.model import Cause


def invalid(field: str, value: Any, detail: str) -> Cause:
    return Cause(field, "FieldValueInvalid", f"Invalid value: {format_value(value)}: {detail}")


def wrong_type(field: str, value: Any, detail: str) -> Cause:
    """Build a cause for a value of the wrong type."""
    return Cause(field, "FieldValueTypeInvalid", f"Invalid value: {format_value(value)}: {detail}")


def required(field: str, detail: str = "") -> Cause:
    return Cause(field, "FieldValueRequired", "Required value" + (f": {detail}" if detail else ""))


def forbidden(field: str, detail: str) -> Cause:
    return Cause(field, "FieldValueForbidden", f"Forbidden: {detail}")


def duplicate(field: str, value: Any) -> Cause:
    return Cause(field, "FieldValueDuplicate", f"Duplicate value: {format_value(value)}")


def unsupported(field: str, value: Any, allowed: Iterable[str]) -> Cause:
    """Build the validation error for a field whose value is not in *allowed*, which it lists in order."""
    listed = ", ".join(_quote(a) for a in allowed)
    return Cause(
        field,
        "FieldValueNotSupported",
        f"Unsupported value: {format_value(value)}: supported values: {listed}",
    )


def too_long(field: str, most: int) -> Cause:
    """Build a cause for a value longer than *most* bytes."""
    return Cause(field, "FieldValueTooLong", f"Too long: may not be more than {most} bytes")


def too_many(field: str, actual: int, most: int) -> Cause:
    """Build a cause for too many items or properties."""
    return Cause(field, "FieldValueTooMany", f"Too many: {actual}: must have at most {most} items")


def format_value(value: Any) -> str:
    """Format a value for an error message: strings quoted, numbers bare, the rest in Go syntax."""
    if isinstance(value, str):
        return _quote(value)
    if value is None:
        return '"null"'
    return go_repr(value)


def go_repr(value: Any) -> str:
    """Format a JSON value like Go's `%#v`, as in `[]interface {}{"a", 1}`."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str):
        return _quote(value)
    if value is None:
        return "interface {}(nil)"
    if isinstance(value, dict):
        inner = ", ".join(f"{_quote(k)}:{go_repr(v)}" for k, v in sorted(value.items()))
        return f"map[string]interface {{}}{{{inner}}}"
    if isinstance(value, (list, tuple)):
        return f"[]interface {{}}{{{', '.join(go_repr(v) for v in value)}}}"
    return number(value)


def number(value: float) -> str:
    """Format a number like Go's `%v`: no trailing .0, and an exponent from 1e21."""
    if isinstance(value, int):
        return str(value)
    if value.is_integer() and abs(value) < 1e21:
        return str(int(value))
    return repr(value)


def _quote(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


def go_str(value: Any) -> str:
    """Format a JSON value like Go's `%v`, as in `map[a:1 b:[x y]]`."""
    if isinstance(value, dict):
        return "map[" + " ".join(f"{k}:{go_str(v)}" for k, v in sorted(value.items())) + "]"
    if isinstance(value, list):
        return "[" + " ".join(map(go_str, value)) + "]"
    if isinstance(value, bool):
        return "true" if value else "false"
    if value is None:
        return "<nil>"
    return value if isinstance(value, str) else number(value)
