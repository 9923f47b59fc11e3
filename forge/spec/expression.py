"""Parse {{ }} templates and look up their paths.

    {{ cluster.properties.region }}    a dotted path that starts with one of ROOTS
    {{ captures[cluster.name].ip }}    a key in brackets is itself a path, under cluster, stack or item
    {{ "{{" }}                         a quoted literal, used to escape braces

There are no filters, conditions or loops. Both validation and forge/stack/template.py use this module.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from enum import Enum
from functools import lru_cache

from praxis_frozen import Frozen

ROOTS: Mapping[str, str] = {
    "cluster": "cluster.name or cluster.properties.KEY",
    "clusters": "clusters.NAME.apiServer, .apiAddress, .nodeAddresses.INDEX, .ca.pem or .ca.base64",
    "stack": "stack.name",
    "item": "item or item.FIELD, inside for-each",
    "network": "network.dnsZone or network.pool",
    "captures": "captures.CLUSTER.KEY",
    "certificates": "certificates.LEAF.sha256 or certificates.LEAF.previousSha256",
    "authorities": "authorities.NAME.pem or authorities.NAME.base64",
    "services": "services.NAME.address",
    "secrets": "secrets.NAME.sha256, or secrets.NAME in the data of a secret step",
}
"""The top-level template variables and their usage hints."""

_WORD = r"[A-Za-z0-9_-]+"
# Keys never depend on runtime values, so that the planner knows what each step reads.
_KEY = rf"\[(?:cluster|stack|item)(?:\.{_WORD})*\]"
_PATH = re.compile(rf"{_WORD}(?:\.{_WORD}|{_KEY})*")
_SEGMENT = re.compile(rf"{_WORD}|{_KEY}")


class Unknown(Enum):
    """Placeholders for template values that are not known while forge.yaml is validated.

    LATER stands for a value that exists only at run time. ANY stands for a mapping with unknown keys.
    """

    LATER = "later"
    ANY = "any"


class Expression(Frozen):
    """One `{{ }}` expression of a template: a dotted path, or a quoted literal.

    Attributes:
        words: The segments of the path, or none for a literal. A key such as `[cluster.name]` keeps its
            brackets.
        literal: The text between the quotes of a literal.
        start, end: The offsets of the expression in the template, including its braces.
    """

    words: tuple[str, ...]
    literal: str
    start: int
    end: int

    def __str__(self) -> str:
        return ".".join(self.words).replace(".[", "[") if self.words else f'"{self.literal}"'

    @property
    def keys(self) -> tuple[tuple[str, ...], ...]:
        """The paths in the expression's brackets, such as `cluster.name` in `captures[cluster.name]`."""
        return tuple(key for word in self.words if (key := _key(word)))


class TemplateSyntaxError(ValueError):
    """A template is malformed at `offset`. The message never quotes the surrounding text."""

    def __init__(self, reason: str, offset: int) -> None:
        super().__init__(reason)
        self.offset = offset


class UndefinedPath(LookupError):
    """A template path does not exist.

    `depth` is the number of its segments that were found, and `known` lists the keys that exist at that
    point.
    """

    def __init__(self, reason: str, depth: int, known: tuple[str, ...] = ()) -> None:
        super().__init__(reason)
        self.depth = depth
        self.known = known


def has_template(text: str) -> bool:
    return "{{" in text


def as_literal(text: str) -> str:
    """Return a template that renders as *text*, also if another template follows it."""
    return re.sub(r"\{\{+|\{\Z", lambda braces: f'{{{{ "{braces[0]}" }}}}', text)


def parse(text: str) -> Iterator[str | Expression]:
    """Split a string into literal text and expressions. Raises TemplateSyntaxError."""
    done = 0
    while (start := text.find("{{", done)) >= 0:
        if start > done:
            yield text[done:start]
        found = _expression(text, start)
        yield found
        done = found.end
    if done < len(text):
        yield text[done:]


def _expression(text: str, start: int) -> Expression:
    quoted = re.compile(r'\{\{\s*"([^"]*)"\s*\}\}').match(text, start)
    if quoted:
        return Expression((), quoted[1], start, quoted.end())
    end = text.find("}}", start)
    if end < 0:
        raise TemplateSyntaxError("a template is opened with {{ and never closed", start)
    inner = text[start + 2 : end].strip()
    if not inner:
        raise TemplateSyntaxError("a template is empty", start)
    if _PATH.fullmatch(inner):
        return Expression(tuple(_SEGMENT.findall(inner)), "", start, end + 2)
    if re.match(rf"{_WORD}(?:\.{_WORD})*\[", inner):
        raise TemplateSyntaxError("a key in brackets must be a path under cluster, stack or item", start)
    raise TemplateSyntaxError('expected a dotted path or a double-quoted literal such as "{{"', start)


def _key(word: str) -> tuple[str, ...]:
    return tuple(word[1:-1].split(".")) if word.startswith("[") else ()


@lru_cache(maxsize=256)  # each template is checked once per cluster
def expressions(text: str) -> tuple[Expression, ...]:
    """Return the `{{ }}` expressions of a string that are paths, not literals. Raises TemplateSyntaxError."""
    return tuple(piece for piece in parse(text) if isinstance(piece, Expression) and piece.words)


def bound_expressions(text: str, scope: Mapping[str, object]) -> Iterator[Expression]:
    """Yield the `{{ }}` paths in *text*, with each key in brackets replaced by its value in *scope*.

    A path whose key has no value is skipped. Text with a syntax error yields nothing.
    """
    try:
        found = expressions(text)
    except TemplateSyntaxError:
        return
    for expression in found:
        if words := bind(expression.words, scope):
            yield replace(expression, words=words)


def bind(words: tuple[str, ...], scope: Mapping[str, object]) -> tuple[str, ...] | None:
    """Replace each bracketed key of a template path, such as `[cluster.name]`, by its value in *scope*.

    Returns None if a key has no value.
    """
    try:
        bound = tuple(as_text(_walk(key, scope)) if (key := _key(word)) else word for word in words)
    except UndefinedPath, ValueError:
        return None
    return None if any(map(_key, bound)) else bound  # a value in brackets is not another key


def look_up(words: tuple[str, ...], scope: Mapping[str, object]) -> object:
    """Return the value of a template path in *scope*, or Unknown.LATER if it exists only at run time.

    Raises UndefinedPath, or ValueError if a key in brackets is a list, a mapping or null.
    """
    keys = [_walk(key, scope) if (key := _key(word)) else word for word in words]
    return Unknown.LATER if Unknown.LATER in keys else _walk(tuple(map(as_text, keys)), scope)


def _walk(words: tuple[str, ...], scope: Mapping[str, object]) -> object:
    value: object = scope
    for depth, word in enumerate(words):
        if value is Unknown.ANY:
            return Unknown.LATER
        if isinstance(value, Mapping) and word in value:
            value = value[word]
        elif isinstance(value, (list, tuple)) and word.isdigit() and int(word) < len(value):
            value = value[int(word)]
        else:
            known = tuple(str(key) for key in value) if isinstance(value, Mapping) else ()
            raise UndefinedPath(f'"{".".join(words[: depth + 1])}" does not exist', depth, known)
    return Unknown.LATER if value is Unknown.ANY else value


def as_text(value: object) -> str:
    """Return the text that a string, number or boolean becomes in a template.

    Raises ValueError for a list, a mapping or null.
    """
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str):
        return value
    if isinstance(value, (int, float)):
        return str(value)
    what = "empty" if value is None else "a mapping" if isinstance(value, Mapping) else "a list"
    raise ValueError(f"is {what}; only strings, numbers and booleans can be substituted")


class NoCondition(ValueError):
    """A `when` is neither true nor false. The message never quotes it, because it may hold a secret."""

    HELP = 'write one comparison, such as "${env:METRICS} == 1"'


_TRUTH = {
    **dict.fromkeys(("true", "1", "yes", "y", "on"), True),
    **dict.fromkeys(("false", "0", "no", "n", "off", ""), False),
}


def truth_of(text: str) -> bool | None:
    """Return what a usual spelling of true or false means, or None for any other text."""
    return _TRUTH.get(text.strip().lower())


def _unquoted(side: str) -> str:
    text = side.strip()
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "\"'" else text


def evaluate_when(when: str, rendered: Callable[[str], str | None]) -> bool | None:
    """Evaluate a `when` condition: `a == b`, `a != b`, or a single value such as `true` or `false`.

    Each side is rendered separately and stripped, so a value containing `==` cannot alter the comparison.
    As in a shell, the quotes around a side are no part of it.
    Returns None if `rendered` does, meaning that a value is not known yet. Raises NoCondition.
    """
    if when.count("==") + when.count("!=") > 1 or "&&" in when or "||" in when:
        raise NoCondition("has more than one condition")
    for sign in ("==", "!="):
        left, found, right = when.partition(sign)
        if found:
            one, other = rendered(left), rendered(right)
            if one is None or other is None:
                return None
            return (_unquoted(one) == _unquoted(other)) is (sign == "==")
    whole = rendered(when)
    if whole is None:
        return None
    if (truth := truth_of(whole)) is None:
        raise NoCondition("is not true, false or a comparison with == or !=")
    return truth
