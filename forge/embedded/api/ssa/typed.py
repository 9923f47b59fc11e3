"""Type-check an applied configuration and extract its field set."""

from collections.abc import Iterator
from typing import Any, Final

from forge.embedded.api.schema.causes import go_str
from forge.embedded.api.schema.model import Schema
from forge.embedded.api.ssa.fieldset import FieldSet, Path, format_path
from forge.embedded.api.ssa.shapes import (
    ListKeyError,
    ValueShape,
    as_list,
    as_map,
    child,
    item_type,
    shape,
    step_of,
    steps_of,
)

NUMERIC: Final = "expected numeric (int or float), got {}"
EXPECTED: Final = {
    "integer": (NUMERIC, (int, float)),
    "number": (NUMERIC, (int, float)),
    "string": ("expected string, got {}", (str,)),
    "boolean": ("expected boolean, got {}", (bool,)),
}


def type_errors(obj: Any, schema: Schema) -> list[str]:
    """Return the ways in which an applied object does not fit *schema*, each as `.path: reason`.

    These are values of the wrong type, undeclared fields, and list items with a missing or duplicate key.
    """
    return [f"{format_path(path)}: {reason}" if path else reason for path, reason in _check(obj, schema, ())]


def _check(value: Any, schema: Schema, path: Path) -> Iterator[tuple[Path, str]]:
    if value is None:
        return
    if schema.int_or_string:
        if isinstance(value, (dict, list)):
            yield path, f"expected scalar, got {_go_pointer(value)}"
    elif schema.type == "object":
        yield from _check_map(value, schema, path)
    elif schema.type == "array":
        yield from _check_list(value, schema, path)
    elif schema.type:
        text, types = EXPECTED[schema.type]
        fits = isinstance(value, types) and (schema.type == "boolean" or not isinstance(value, bool))
        if not fits:
            yield path, text.format(_go_type(value))


def _check_map(value: Any, schema: Schema, path: Path) -> Iterator[tuple[Path, str]]:
    if not isinstance(value, dict):
        yield path, f"expected map, got {_go_pointer(value)}"
        return
    for key in sorted(value):
        below = schema.child(key)
        if below is not None:
            yield from _check(value[key], below, (*path, f"f:{key}"))
        elif not schema.preserve:
            yield (*path, f"f:{key}"), "field not declared in schema"


def _check_list(value: Any, schema: Schema, path: Path) -> Iterator[tuple[Path, str]]:
    if not isinstance(value, list):
        yield path, f"expected list, got {_go_pointer(value)}"
        return
    seen = set()
    for index, item in enumerate(value):
        step = f"i:{index}"
        if not schema.list_atomic:
            try:
                step = step_of(item, schema)
            except ListKeyError as error:
                yield path, f"element {index}: {error}"
                return
            if step in seen:
                yield path, f"duplicate entries for key {format_path((step,))}"
            seen.add(step)
        yield from _check(item, item_type(schema), (*path, step))


def _go_type(value: Any) -> str:
    """Name a JSON value's type like Go's `%T`."""
    if isinstance(value, bool):
        return "bool"
    names = ((dict, "map[string]interface {}"), (list, "[]interface {}"), (str, "string"), (int, "int64"))
    return next((name for kind, name in names if isinstance(value, kind)), "float64")


def _go_pointer(value: Any) -> str:
    return "&{" + go_str(value) + "}"


def fields(obj: Any, schema: Schema) -> FieldSet:
    """Return the fields that *obj* sets: leaves, list-map and set items, map keys and empty objects."""
    result = FieldSet()
    _collect(obj, schema, (), result)
    return result


def _collect(value: Any, schema: Schema, path: Path, result: FieldSet) -> None:
    match shape(schema, value):
        case ValueShape.LEAF:
            result.add(path)
        case ValueShape.LIST:
            for step, item in steps_of(as_list(value), schema):
                _collect(item, item_type(schema), (*path, step), result)
                result.add((*path, step))
        case ValueShape.MAP:
            for key, inner in as_map(value).items():
                below = (*path, f"f:{key}")
                _collect(inner, child(schema, key), below, result)
                if inner is None or inner == {} or key not in schema.properties:
                    result.add(below)


def with_named_parents(fields: FieldSet, schema: Schema) -> FieldSet:
    """Return a copy of a field set that also holds each parent field that the schema declares by name.

    For example, a set with `.spec.replicas` gains `.spec`.
    """
    result = FieldSet()
    result.members = set(fields.members)
    for step, below in fields.children.items():
        kind, _, name = step.partition(":")
        if kind == "f" and name in schema.properties:
            result.members.add(step)
        result.children[step] = with_named_parents(below, _child_schema(schema, kind, name))
    return result


def collapse_atomic(fields: FieldSet, schema: Schema) -> FieldSet:
    """Return *fields* with the paths below each atomic map or list replaced by that field itself.

    This is needed if the schema has made a field atomic since its ownership was recorded.
    """
    result = FieldSet()
    result.members = set(fields.members)
    for step, below in fields.children.items():
        kind, _, name = step.partition(":")
        inner = _child_schema(schema, kind, name)
        if inner.type in ("object", "array") and shape(inner, None) is ValueShape.LEAF:
            result.members.add(step)
        else:
            result.children[step] = collapse_atomic(below, inner)
    return result


def _child_schema(schema: Schema, kind: str, name: str) -> Schema:
    return child(schema, name) if kind == "f" else item_type(schema)
