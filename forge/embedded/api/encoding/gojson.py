"""Parse JSON and report syntax errors with the messages of Go's decoder."""

import json
from typing import Any

from forge.embedded.api.machinery import depth

_GO_CONTEXTS = {
    "Expecting value": "looking for beginning of value",
    "Expecting ':' delimiter": "after object key",
    "Expecting property name enclosed in double quotes": "looking for beginning of object key string",
    "Illegal trailing comma before end of object": "looking for beginning of object key string",
    "Illegal trailing comma before end of array": "looking for beginning of value",
    "Extra data": "after top-level value",
    "Invalid control character at": "in string literal",
    "Invalid \\escape": "in string escape code",
}


class DuplicateKeyDict(dict[str, Any]):
    """A JSON object whose source repeated the keys in `duplicates`."""

    duplicates: tuple[str, ...] = ()


def _pairs(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) == len(pairs):
        return found
    seen: set[str] = set()
    twice = [k for k, _ in pairs if k in seen or seen.add(k)]  # type: ignore[func-returns-value]
    doubled = DuplicateKeyDict(found)
    doubled.duplicates = tuple(dict.fromkeys(twice))
    return doubled


# Python's decoder accepts NaN and Infinity, which are not JSON and which Go rejects.
def _reject_constant(name: str) -> Any:
    raise ValueError(name)


_decoder = json.JSONDecoder(object_pairs_hook=_pairs, parse_constant=_reject_constant)


def parse(text: str) -> Any:
    """Parse JSON, marking objects with repeated keys as DuplicateKeyDict. Raises JsonSyntaxError."""
    try:
        value = _decoder.decode(text)
    except RecursionError:
        raise JsonSyntaxError(depth.MESSAGE) from None
    except json.JSONDecodeError as error:
        raise JsonSyntaxError(_go_message(error, text)) from None
    except ValueError as error:
        raise JsonSyntaxError(
            f"invalid character {str(error)[:1]!r} looking for beginning of value"
        ) from None
    if depth.may_be_exceeded(text) and depth.is_exceeded(value):
        raise JsonSyntaxError(depth.MESSAGE)
    return value


class JsonSyntaxError(ValueError):
    """Invalid JSON, with Go's error message."""


def _go_message(error: json.JSONDecodeError, text: str) -> str:
    position = error.pos
    while position < len(text) and text[position] in " \t\r\n":
        position += 1
    if position >= len(text) or error.msg.startswith("Unterminated string"):
        return "unexpected end of JSON input"
    where = _GO_CONTEXTS.get(error.msg.removesuffix(" at"), "")
    if error.msg == "Expecting ',' delimiter":
        where = "after object key:value pair" if _in_object(text, position) else "after array element"
    elif error.msg == "Expecting value":
        position, where = _literal(text, position, where)
        if position >= len(text):
            return "unexpected end of JSON input"
    return f"invalid character {_quote_char(text[position])} {where}".rstrip()


def _literal(text: str, position: int, where: str) -> tuple[int, str]:
    """Locate the error in a misspelled `null`, `true` or `false`, as Go's JSON decoder does.

    Go reads `nope` as `null` with a bad second letter. Returns the position of the bad letter and the end of
    Go's error message, such as `in literal null (expecting 'u')`. If the text starts like none of the three
    words, *position* and the default message ending *where* are returned unchanged.
    """
    for word in ("null", "true", "false"):
        if text[position] == word[0]:
            for offset, letter in enumerate(word):
                if text[position + offset : position + offset + 1] != letter:
                    return position + offset, f"in literal {word} (expecting '{letter}')"
    return position, where


def _quote_char(letter: str) -> str:
    escaped = {"'": "'\\''", '"': "'\"'"}.get(letter)
    return escaped or "'" + json.dumps(letter, ensure_ascii=False)[1:-1] + "'"


def _in_object(text: str, end: int) -> bool:
    stack: list[str] = []
    quoted = escaped = False
    for letter in text[:end]:
        if quoted:
            quoted = escaped or letter != '"'
            escaped = not escaped and letter == "\\"
        elif letter == '"':
            quoted = True
        elif letter in "{[":
            stack.append(letter)
        elif letter in "}]" and stack:
            stack.pop()
    return bool(stack) and stack[-1] == "{"


def duplicate_paths(value: Any, path: str = "") -> list[str]:
    """List the dotted paths of the keys that were repeated in JSON decoded by `parse`.

    An object's own duplicates come before those of its children.
    """
    found: list[str] = []
    if isinstance(value, dict):
        if isinstance(value, DuplicateKeyDict):
            found += [f"{path}.{key}" if path else key for key in value.duplicates]
        for key, item in value.items():
            found += duplicate_paths(item, f"{path}.{key}" if path else key)
    elif isinstance(value, list):
        for index, item in enumerate(value):
            found += duplicate_paths(item, f"{path}[{index}]")
    return found
