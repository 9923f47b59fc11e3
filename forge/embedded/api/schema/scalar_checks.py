"""OpenAPI v3 validation of types, enums, strings and numbers."""

import json
import math
from collections.abc import Iterator, Mapping
from typing import Any

from forge.embedded.api.schema import formats
from forge.embedded.api.schema.causes import invalid, number, too_long, unsupported, wrong_type
from forge.embedded.api.schema.field_path import FieldPath
from forge.embedded.api.schema.model import Cause
from forge.embedded.api.schema.patterns import compiled
from forge.embedded.api.ssa.shapes import json_equal

type Level = Mapping[str, Any]


def type_of(value: Any) -> str:
    """Return a value's OpenAPI type name."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "boolean"
    kinds = ((str, "string"), (int, "integer"), (list, "array"), (dict, "object"))
    return next((name for kind, name in kinds if isinstance(value, kind)), "number")


def type_causes(value: Any, level: Level, location: FieldPath) -> Iterator[Cause]:
    wanted = level.get("type") or ""
    if level.get("x-kubernetes-int-or-string"):
        wanted = "integer,string"
    if not wanted or (value is None and level.get("nullable")):
        return
    found = type_of(value)
    if found == "number" and value.is_integer():
        found = "integer"
    if found not in wanted.split(",") and not (wanted == "number" and found == "integer"):
        detail = f'{location.name} in body must be of type {wanted}: "{found}"'
        yield wrong_type(location.field, found, detail)


def enum_causes(value: Any, level: Level, location: FieldPath) -> Iterator[Cause]:
    allowed = level.get("enum")
    if not allowed or any(json_equal(value, a) for a in allowed):
        return
    if value is None and level.get("nullable"):
        return
    yield unsupported(location.field, value, [a if isinstance(a, str) else _json(a) for a in allowed])


def _json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))


def string_causes(value: str, level: Level, location: FieldPath) -> Iterator[Cause]:
    """Yield the first length or pattern error, then any format error."""
    error = _length(value, level, location) or _pattern(value, level, location)
    if error:
        yield error
    name = level.get("format") or ""
    if name and not formats.is_valid(value, name):
        yield wrong_type(location.field, value, f'{location.name} in body must be of type {name}: "{value}"')


def _length(value: str, level: Level, location: FieldPath) -> Cause | None:
    most, least = level.get("maxLength"), level.get("minLength")
    if most is not None and len(value) > most:
        return too_long(location.field, most)
    if least is not None and len(value) < least:
        return invalid(
            location.field, value, f"{location.name} in body should be at least {least} chars long"
        )
    return None


def _pattern(value: str, level: Level, location: FieldPath) -> Cause | None:
    pattern = level.get("pattern")
    if not pattern:
        return None
    regex = compiled(pattern)
    if regex is None or regex.search(value):
        return None
    return invalid(location.field, value, f"{location.name} in body should match '{pattern}'")


def number_causes(value: float, level: Level, location: FieldPath) -> Iterator[Cause]:
    step = level.get("multipleOf")
    if step:
        yield from _multiple(value, step, location)
    most, least = level.get("maximum"), level.get("minimum")
    if most is not None:
        exclusive = bool(level.get("exclusiveMaximum"))
        if value > most or (exclusive and value == most):
            words = "less than" if exclusive else "less than or equal to"
            yield invalid(location.field, value, f"{location.name} in body should be {words} {number(most)}")
    if least is not None:
        exclusive = bool(level.get("exclusiveMinimum"))
        if value < least or (exclusive and value == least):
            words = "greater than" if exclusive else "greater than or equal to"
            yield invalid(location.field, value, f"{location.name} in body should be {words} {number(least)}")


def _multiple(value: float, step: float, location: FieldPath) -> Iterator[Cause]:
    if isinstance(value, int) and int(step) <= 0:
        # kube-apiserver truncates the factor for integer values, so 0.5 becomes 0.
        detail = f"factor MultipleOf declared for {location.name} must be positive: {int(step)}"
        yield invalid(location.field, int(step), detail)
        return
    fits = value % int(step) == 0 if isinstance(value, int) else _whole(value / step)
    if not fits:
        yield invalid(
            location.field, value, f"{location.name} in body should be a multiple of {number(step)}"
        )


def _whole(quotient: float) -> bool:
    return math.isfinite(quotient) and abs(quotient - round(quotient)) < 1e-9
