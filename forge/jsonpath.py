"""Evaluate kubectl's JSONPath dialect, such as `{.status.loadBalancer.ingress[0].ip}`.

python-jsonpath parses and evaluates the paths. This module adds what kubectl does differently: text around
`{}`, an optional `$.`, field names like `a\\.b/c`, and comparisons that never match a missing field.
`range` and `end` are not supported.
"""

import json
import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any

from jsonpath import UNDEFINED, CompoundJSONPath, JSONPath, JSONPathEnvironment, JSONPathError, NodeList

from praxis_frozen import Frozen

MAX_LENGTH = 4096
MAX_FILTERS = 16
"""The maximum number of `?()` filters in a JSONPath. Filters may nest, and each level recurses."""

_QUOTED = r"""(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")"""
_NAME = r"""(?!\*)(?:[^.\[\]{}()\s'"\\=!<>|]|\\.)+"""
_BRACES = re.compile(rf"""\{{((?:{_QUOTED}|\\.|[^}}'"\\])*)\}}""")
_TOKEN = re.compile(rf"(?P<quoted>{_QUOTED})|\d+\.\d+|(?P<dots>\.\.?)(?:(?P<name>{_NAME})|(?=\[)|$)")


class InvalidJsonPath(ValueError):
    """A JSONPath template has invalid syntax."""


class JsonPath(Frozen):
    """A parsed kubectl JSONPath template: a sequence of literal text and paths."""

    pieces: tuple[str | JSONPath | CompoundJSONPath, ...]

    def values(self, document: Mapping[str, Any]) -> tuple[object, ...]:
        """Return the matches of all paths in order, omitting nulls."""
        return tuple(v for piece in self.pieces if not isinstance(piece, str) for v in _find(piece, document))

    def text(self, document: Mapping[str, Any]) -> str:
        """Render the template for a document, as `kubectl -o jsonpath` does.

        Several matches of one path are separated by spaces, and objects and lists are written as JSON.
        """
        return "".join(
            piece if isinstance(piece, str) else " ".join(map(_format, _find(piece, document)))
            for piece in self.pieces
        )


class _KubectlEnvironment(JSONPathEnvironment):
    max_recursion_depth = 256  # above the nesting limit of manifests

    def compare(self, left: object, operator: str, right: object) -> bool:
        compare = super().compare
        if operator in ("&&", "||"):
            return compare(left, operator, right)
        # In RFC 9535, `@.a != "x"` is true for an element without the field `a`. In kubectl a missing field
        # matches no comparison, so a missing or null operand gives nothing to compare.
        return any(compare(a, operator, b) for a in _operands(left) for b in _operands(right))


def _operands(side: object) -> list[object]:
    values = side.values() if isinstance(side, NodeList) else [side]
    return [value for value in values if value is not None and value is not UNDEFINED]


_ENVIRONMENT = _KubectlEnvironment(strict=True, well_typed=False)


@lru_cache(maxsize=1024)
def parse(text: str) -> JsonPath:
    """Parse a kubectl JSONPath template, or a single path without braces. Raises InvalidJsonPath."""
    if len(text) > MAX_LENGTH:
        raise InvalidJsonPath(f"a path has at most {MAX_LENGTH} characters")
    return JsonPath(tuple(_split(text)) if "{" in text else (_compile(text.strip()),))


def _split(text: str) -> Iterator[str | JSONPath | CompoundJSONPath]:
    position = 0
    while (start := text.find("{", position)) >= 0:
        braces = _BRACES.match(text, start)
        if braces is None:
            raise InvalidJsonPath(f"the {{ at character {start + 1}, or a quote inside it, is never closed")
        yield text[position:start]
        inner = braces[1].strip()
        yield _literal_text(inner[1:-1]) if re.fullmatch(_QUOTED, inner) else _compile(inner)
        position = braces.end()
    yield text[position:]


def _compile(path: str) -> JSONPath | CompoundJSONPath:
    if re.match(r"(range|end)\b", path):
        raise InvalidJsonPath("range and end are not supported; select a single value")
    if path.count("?") > MAX_FILTERS:
        raise InvalidJsonPath(f"a path has at most {MAX_FILTERS} filters")
    relative = path[1:] if path.startswith(("$", "@")) else path if path.startswith(".") else f".{path}"
    try:
        return _ENVIRONMENT.compile("$" + _TOKEN.sub(_to_rfc9535, relative))
    except JSONPathError as error:
        raise InvalidJsonPath(f"{error.args[0]} in {path!r}") from None
    except RecursionError, ValueError, OverflowError:
        raise InvalidJsonPath(f"cannot parse {path!r}") from None


def _to_rfc9535(token: re.Match[str]) -> str:
    """Rewrite one token of a kubectl JSONPath in standard (RFC 9535) syntax, such as `.a` to `["a"]`.

    The bracketed form allows any character in a field name. Quoted strings become JSON strings, and numbers
    stay unchanged.
    """
    if token["quoted"]:
        return json.dumps(_unescape(token["quoted"][1:-1]))
    if token["dots"]:
        descent = ".." if token["dots"] == ".." else ""
        return descent + (json.dumps([_unescape(token["name"])]) if token["name"] else "")
    return token[0]


def _literal_text(quoted: str) -> str:
    """Return the text that a template prints for the content of `{"..."}`, with Go's common escapes."""
    controls = {"n": "\n", "r": "\r", "t": "\t"}
    return re.sub(r"\\(.)", lambda escape: controls.get(escape[1], escape[1]), quoted)


def _unescape(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text)


def _find(path: JSONPath | CompoundJSONPath, document: Mapping[str, Any]) -> list[object]:
    return [value for value in path.findall(document) if value is not None]


def _format(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value, separators=(",", ":"), ensure_ascii=False)
