"""Write a validation rule once: as CEL for an API server, and as a function for a site's folder.

A path such as `self.spending.unlimited` starts with a variable. As in an API server, null counts as absent.
"""

import json
import operator
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from praxis_frozen import Frozen

type Variables = Mapping[str, Any]

_OPERATORS: Final[dict[str, Callable[[Any, Any], object]]] = {
    "&&": operator.and_,
    "||": operator.or_,
    "+": operator.add,
    "==": operator.eq,
    "<=": operator.le,
    "in": lambda item, items: item in items,
}


class Expression(Frozen):
    """CEL text, and the function that gives the same result. `&`, `|` and `~` are its logical operators."""

    cel: str
    evaluate: Callable[[Variables], Any]

    def __and__(self, other: Expression) -> Expression:
        return self._combine("&&", other)

    def __or__(self, other: Expression) -> Expression:
        return self._combine("||", other)

    def __invert__(self) -> Expression:
        return Expression(f"!{self.cel}", lambda given: not self.evaluate(given))

    def __add__(self, other: Expression) -> Expression:
        return self._combine("+", other)

    def equals(self, number: float) -> Expression:
        return self._combine("==", literal(number))

    def is_at_most(self, other: Expression) -> Expression:
        return self._combine("<=", other)

    def is_in(self, choices: Sequence[str]) -> Expression:
        return self._combine("in", literal(choices))

    def choose(self, if_true: Expression, if_false: Expression) -> Expression:
        return Expression(
            f"({self.cel} ? {if_true.cel} : {if_false.cel})",
            lambda given: (if_true if self.evaluate(given) else if_false).evaluate(given),
        )

    def _combine(self, symbol: str, other: Expression) -> Expression:
        apply = _OPERATORS[symbol]
        return Expression(
            f"({self.cel} {symbol} {other.cel})",
            lambda given: apply(self.evaluate(given), other.evaluate(given)),
        )


def literal(constant: object) -> Expression:
    return Expression(json.dumps(constant), lambda _: constant)


def value(path: str, *, default: object) -> Expression:
    """Return the value of the field at *path*, or *default* if it is absent."""

    def read(given: Variables) -> object:
        found = _read(path, given)
        return default if found is None else found

    return Expression(f"{path.replace('.', '.?')}.orValue({json.dumps(default)})", read)


def has(path: str) -> Expression:
    """Return whether the field at *path* is set."""
    cel = f"has({path})" if path.count(".") == 1 else f"{path.replace('.', '.?')}.hasValue()"
    return Expression(cel, lambda given: _read(path, given) is not None)


def size(path: str) -> Expression:
    """Return the length of the list at *path*."""
    return Expression(f"size({path})", lambda given: len(_read(path, given) or ()))


def count(path: str, test: Expression) -> Expression:
    """Return how many items of the list at *path* pass *test*, in which the item is the variable `each`."""
    return Expression(
        f"size({path}.filter(each, {test.cel}))", lambda given: sum(_results(path, test, given))
    )


def every(path: str, test: Expression) -> Expression:
    """Return whether all items of the list at *path* pass *test*, as in `count`."""
    return Expression(f"{path}.all(each, {test.cel})", lambda given: all(_results(path, test, given)))


def just_one(path: str, test: Expression) -> Expression:
    """Return whether exactly one item of the list at *path* passes *test*, as in `count`."""
    return Expression(
        f"{path}.exists_one(each, {test.cel})", lambda given: sum(_results(path, test, given)) == 1
    )


def _results(path: str, test: Expression, given: Variables) -> list[bool]:
    return [test.evaluate({**given, "each": item}) for item in _read(path, given) or ()]


def _read(path: str, given: Variables) -> Any:
    found: Any = given
    for name in path.split("."):
        found = None if found is None else found.get(name)
    return found
