"""Parse and match label and field selectors.

The label parser (`app in (a,b),!old,tier>1`) follows kube-apiserver's grammar so that its errors match. Field
selectors support only equality and inequality; the caller validates field names.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final, Literal

from forge.embedded.api.machinery import names
from praxis_frozen import Frozen

type Operator = Literal["in", "notin", "exists", "!", "gt", "lt"]
SPECIAL: Final = "=!(),><"
SYMBOLS: Final = {")", ",", "!", "==", "=", ">", "<", "!=", "("}
BINARY: Final[dict[str, Operator]] = {
    "in": "in", "notin": "notin", "=": "in", "==": "in", "!=": "notin", ">": "gt", "<": "lt",
}  # fmt: skip
OPERATORS: Final = "in, notin, =, ==, !=, gt, lt"
EXPRESSIONS: Final[dict[str, Operator]] = {
    "In": "in", "NotIn": "notin", "Exists": "exists", "DoesNotExist": "!",
}  # fmt: skip
INTEGER: Final = re.compile(r"[+-]?[0-9]+$")


class BadSelector(ValueError):
    """An invalid selector, with kube-apiserver's message."""


class Requirement(Frozen):
    """A condition on one label. `values` is sorted, and empty for `exists` and `!`."""

    key: str
    operator: Operator
    values: tuple[str, ...] = ()

    def holds(self, labels: Mapping[str, str]) -> bool:
        """Return whether *labels* meet this requirement. A missing label meets only `notin` and `!`."""
        value = labels.get(self.key)
        match self.operator:
            case "in":
                return value in self.values
            case "notin":
                return value not in self.values
            case "exists":
                return value is not None
            case "!":
                return value is None
            case "gt" | "lt":
                return _compare(value, self.values[0], self.operator)


class LabelSelector(Frozen):
    """Label requirements that must all hold. An empty selector matches everything."""

    requirements: tuple[Requirement, ...] = ()

    def matches(self, labels: Mapping[str, str] | None) -> bool:
        found = labels or {}
        return all(r.holds(found) for r in self.requirements)


class FieldTerm(Frozen):
    """A field selector term: `field=value` if `equal`, otherwise `field!=value`."""

    field: str
    value: str
    equal: bool = True


def _compare(value: str | None, bound: str, operator: str) -> bool:
    if value is None or not INTEGER.match(value):
        return False
    return int(value) > int(bound) if operator == "gt" else int(value) < int(bound)


def parse_labels(text: str) -> LabelSelector:
    """Parse a `labelSelector` query parameter. Raises BadSelector."""
    return LabelSelector(tuple(_LabelParser(text).requirements()))


def label_selector(spec: Mapping[str, Any] | None) -> LabelSelector:
    """Build a matcher from a Kubernetes selector with `matchLabels` and `matchExpressions`.

    None matches everything. Raises BadSelector for an unknown operator.
    """
    given = spec or {}
    found = [Requirement(k, "in", (v,)) for k, v in sorted((given.get("matchLabels") or {}).items())]
    for entry in given.get("matchExpressions") or ():
        operator = EXPRESSIONS.get(entry.get("operator", ""))
        if operator is None:
            raise BadSelector(f'"{entry.get("operator", "")}" is not a valid label selector operator')
        found.append(Requirement(entry.get("key", ""), operator, tuple(sorted(entry.get("values") or ()))))
    return LabelSelector(tuple(found))


def tokens(text: str) -> Iterator[str]:
    """Yield a selector's symbols and words, followed by "" as an end marker."""
    at = 0
    while at < len(text):
        char = text[at]
        if char in " \t\r\n":
            at += 1
        elif char in SPECIAL:
            symbol = _symbol(text, at)
            yield symbol
            at += len(symbol)
        else:
            end = next((i for i in range(at, len(text)) if text[i] in SPECIAL + " \t\r\n"), len(text))
            yield text[at:end]
            at = end
    yield ""


def _symbol(text: str, at: int) -> str:
    return text[at : at + 2] if text[at : at + 2] in SYMBOLS else text[at]


class _LabelParser:
    """A label selector parser with one token of look-ahead."""

    def __init__(self, text: str) -> None:
        self.tokens = list(tokens(text))
        self.at = 0

    def peek(self) -> str:
        return self.tokens[self.at]

    def take(self) -> str:
        token = self.tokens[self.at]
        self.at = min(self.at + 1, len(self.tokens) - 1)
        return token

    def requirements(self) -> Iterator[Requirement]:
        while self.peek():
            if _is_symbol(self.peek()) and self.peek() != "!":
                raise BadSelector(f"found '{self.peek()}', expected: !, identifier, or 'end of string'")
            try:
                yield self.requirement()
            except BadSelector as error:
                raise BadSelector(f"unable to parse requirement: {error}") from None
            if not (then := self.take()):
                return
            if then != ",":
                raise BadSelector(f"found '{then}', expected: ',' or 'end of string'")
            if not self.peek() or (_is_symbol(self.peek()) and self.peek() != "!"):
                raise BadSelector(f"found '{self.peek()}', expected: identifier after ','")

    def requirement(self) -> Requirement:
        absent = self.peek() == "!"
        if absent:
            self.take()
        key = self.identifier()
        if error := names.qualified_name(key):
            raise BadSelector(f'<nil>: Invalid value: "{key}": {"; ".join(error)}')
        if absent or self.peek() in ("", ","):
            return Requirement(key, "!" if absent else "exists")
        found = self.take()
        operator = BINARY.get(found)
        if operator is None:
            raise BadSelector(f"found '{found}', expected: {OPERATORS}")
        values = self.values() if found in ("in", "notin") else (self.value(),)
        return _build_requirement(key, operator, values)

    def identifier(self) -> str:
        token = self.take()
        if not token or _is_symbol(token):
            raise BadSelector(f"found '{token}', expected: identifier")
        return token

    def value(self) -> str:
        return "" if self.peek() in ("", ",") else self.identifier()

    def values(self) -> tuple[str, ...]:
        opened = self.take()
        if opened != "(":
            raise BadSelector(f"found '{opened}' expected: '('")
        if self.peek() == ")":
            self.take()
            return ("",)
        if not self.peek() or (_is_symbol(self.peek()) and self.peek() != ","):
            raise BadSelector(f"found '{self.peek()}', expected: ',', ')' or identifier")
        return tuple(sorted(self.value_list()))

    def value_list(self) -> set[str]:
        """Parse the values of `in (a,b)` or `notin (a,b)`, up to and including the closing parenthesis.

        A leading, trailing or doubled comma adds the empty string as a value.
        """
        found: set[str] = set()
        while True:
            part = self.take()
            if part == ",":
                found |= {""} if not found or self.peek() in (",", ")") else set()
            elif part and not _is_symbol(part):
                found.add(part)
                if self.peek() not in (",", ")"):
                    raise BadSelector(f"found '{self.peek()}', expected: ',' or ')'")
            else:
                raise BadSelector(f"found '{part}', expected: ',', or identifier")
            if self.peek() == ")":
                self.take()
                return found


def _is_symbol(token: str) -> bool:
    return token[:1] in SPECIAL and bool(token)


def _build_requirement(key: str, operator: Operator, values: tuple[str, ...]) -> Requirement:
    for index, value in enumerate(values):
        if operator in ("gt", "lt") and not INTEGER.match(value):
            raise BadSelector(
                f"values[{index}]: Invalid value: \"{value}\": for 'Gt', 'Lt' operators, the value must be"
                " an integer"
            )
        if error := names.label_value(value):
            raise BadSelector(f'values[{index}][{key}]: Invalid value: "{value}": {"; ".join(error)}')
    return Requirement(key, operator, values)


def parse_fields(text: str) -> tuple[FieldTerm, ...]:
    """Parse a `fieldSelector` query parameter. Raises BadSelector."""
    return tuple(_term(part, text) for part in _parts(text) if part)


def _parts(text: str) -> Iterator[str]:
    """Split *text* at unescaped commas."""
    part, escaped = "", False
    for char in text:
        if char == "," and not escaped:
            yield part
            part = ""
            continue
        escaped = char == "\\" and not escaped
        part += char
    yield part


def _term(part: str, text: str) -> FieldTerm:
    at = next((i for i, char in enumerate(part) if char == "=" or part[i : i + 2] == "!="), -1)
    if at < 0:
        raise BadSelector(f"invalid selector: '{text}'; can't understand '{part}'")
    operator = next(o for o in ("!=", "==", "=") if part.startswith(o, at))
    return FieldTerm(part[:at], _unescape(part[at + len(operator) :], text), operator != "!=")


def _unescape(value: str, text: str) -> str:
    plain, escaped = "", False
    for char in value:
        if escaped and char not in "\\,=":
            raise BadSelector(f"invalid field selector: invalid escape sequence: \\{char}")
        if char in ",=" and not escaped:
            raise BadSelector(f"invalid selector: '{text}'; can't understand '{value}'")
        escaped = char == "\\" and not escaped
        plain += "" if escaped else char
    if escaped:
        raise BadSelector("invalid field selector: invalid escape sequence: \\")
    return plain
