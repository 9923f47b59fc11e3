"""Decide in which type a property, a for-each item or a typed input reaches a Helm chart or a patch.

A chart takes the string "false" as true, so a template that is a whole value keeps the property's type. But
helm reads every number as a float, and Kubernetes accepts only text in labels, annotations and variables.
"""

import re
from collections.abc import Callable, Mapping

from forge.spec.expression import Expression, TemplateSyntaxError, as_text, parse
from forge.spec.parser.nodes import Path
from forge.spec.parser.scalars import SpelledFloat

type Typing = Callable[[object, Path], object]
"""Returns a value in the type that it gets at a path inside a step's field."""

_TEXT_KEYS = ("annotations", "labels", "nodeselector", "env", "envvars")
_VARIABLE_LISTS = re.compile(r"(envs?|environment|vars|variables)$", re.IGNORECASE)
_TEXT_IN_OBJECTS = frozenset({"data", "stringData", "args", "command"})
_SMALLEST, _LARGEST = 1e-4, 1e6
"""A chart prints a number outside these bounds with an exponent, as in `2.0250115e+07`."""


class DeclaredInteger(int):
    """The value of an input with `type: integer`. It stays a number, however a chart would print it."""


class DeclaredNumber(SpelledFloat):
    """The value of an input with `type: number`. It stays a number, however a chart would print it."""


def whole_property(text: str) -> Expression | None:
    """Return the expression if *text* is one template that reads a property or an item, and nothing else."""
    try:
        pieces = list(parse(text))
    except TemplateSyntaxError:
        return None
    if len(pieces) != 1 or isinstance(pieces[0], str):
        return None
    words = pieces[0].words
    return pieces[0] if words[:1] == ("item",) or words[:2] == ("cluster", "properties") else None


def is_text_at(path: Path) -> bool:
    """Whether Kubernetes needs text at this path of a chart's values, as inside `podAnnotations`.

    A scalar directly under such a key, as in `honorLabels: false`, is a setting and keeps its type.
    """
    if "valueFrom" in path:
        return False
    match path:
        case (*_, str(key), int(), "value") if _VARIABLE_LISTS.search(key):
            return True
    return any(str(key).lower().endswith(_TEXT_KEYS) for key in path[:-1])


def for_chart(value: object, path: Path) -> object:
    """Return a value as a chart gets it at *path* of its values."""
    return _converted(value, path, lambda scalar, at: is_text_at(at) or not survives_helm(scalar))


def for_patch(value: object, path: Path) -> object:
    """Return a value as the API server gets it at *path* of a patch."""

    def is_text(scalar: float, at: Path) -> bool:
        is_version = not isinstance(scalar, int) and not survives_helm(scalar)
        return is_version or is_text_at(at) or not _TEXT_IN_OBJECTS.isdisjoint(at[:-1])

    return _converted(value, path, is_text)


def path_below(path: Path, key: str, pointer: object) -> Path:
    """Return the path of a mapping's entry, which decides its type.

    The `value` of a JSON patch's operation has the path at which it lands in the object.

    Args:
        pointer: The mapping's own entry `path`, if it has one.
    """
    if len(path) == 1 and isinstance(path[0], int) and key == "value" and isinstance(pointer, str):
        # A key of `data` or a label may look like an index, but its value is text either way.
        return tuple(0 if part == "-" or part.isdecimal() else part for part in pointer.split("/")[1:])
    return (*path, key)


def _converted(value: object, path: Path, is_text: Callable[[float, Path], bool]) -> object:
    if isinstance(value, Mapping):
        return {
            key: _converted(one, path_below(path, key, value.get("path")), is_text)
            for key, one in value.items()
        }
    if isinstance(value, (list, tuple)):
        return [_converted(one, (*path, index), is_text) for index, one in enumerate(value)]
    if not isinstance(value, (int, float)):
        return value
    if is_text(value, path):
        return as_typed(value)
    if isinstance(value, bool):
        return value
    return float(value) if isinstance(value, float) else int(value)


def as_typed(value: object) -> str:
    """Like `as_text`, but `1.30` stays as it was written."""
    return value.text if isinstance(value, SpelledFloat) else as_text(value)


def survives_helm(number: float) -> bool:
    """Whether a number may reach a chart as one: it prints as it was typed, or its input has a type."""
    if isinstance(number, (DeclaredInteger, DeclaredNumber)):
        return True
    if isinstance(number, int):
        return abs(number) < _LARGEST
    is_in_bounds = _SMALLEST <= abs(number) < _LARGEST
    return is_in_bounds and not number.is_integer() and as_typed(number) == repr(float(number))
