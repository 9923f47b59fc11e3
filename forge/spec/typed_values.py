"""Decide in which type a cluster's property or a for-each item reaches a Helm chart.

A chart takes the string "false" as true, so a template that is a whole value keeps the property's type. But
helm reads every number as a float, and Kubernetes accepts only text in labels, annotations and variables.
"""

from collections.abc import Mapping

from forge.spec.expression import Expression, TemplateSyntaxError, as_text, parse
from forge.spec.parser.scalars import SpelledFloat

_TEXT_KEYS = ("annotations", "labels", "nodeselector", "env", "envvars")
_SMALLEST, _LARGEST = 1e-4, 1e6
"""A chart prints a number outside these bounds with an exponent, as in `2.0250115e+07`."""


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


def holds_text(key: object) -> bool:
    """Whether the values below this key of a chart's values must be text, as below `podAnnotations`."""
    return str(key).lower().endswith(_TEXT_KEYS)


def for_chart(value: object, *, is_text: bool) -> object:
    """Return a property as a chart gets it. With *is_text*, every number and boolean in it becomes text."""
    if isinstance(value, Mapping):
        return {key: for_chart(one, is_text=is_text or holds_text(key)) for key, one in value.items()}
    if isinstance(value, (list, tuple)):
        return [for_chart(one, is_text=is_text) for one in value]
    if not isinstance(value, (int, float)):
        return value
    if is_text or not _prints_as_typed(value):
        return as_typed(value)
    return float(value) if isinstance(value, float) else value


def as_typed(value: object) -> str:
    """Like `as_text`, but `1.30` stays as it was written."""
    return value.text if isinstance(value, SpelledFloat) else as_text(value)


def _prints_as_typed(number: float) -> bool:
    if isinstance(number, int):
        return abs(number) < _LARGEST
    is_in_bounds = _SMALLEST <= abs(number) < _LARGEST
    return is_in_bounds and not number.is_integer() and as_typed(number) == repr(float(number))
