"""Translate pydantic errors into messages about forge.yaml.

Messages name types but never values, which may be secret. The one exception is a near miss of an enum
value, shown with its correction.
"""

from dataclasses import replace
from difflib import get_close_matches
from typing import Any

from pydantic_core import ErrorDetails

from forge.spec.parser.nodes import (
    ListNode,
    MapNode,
    Node,
    Path,
    ScalarNode,
    ValueType,
    at,
    display_key,
    kind_of,
)
from forge.spec.problems import Problem
from forge.spec.redaction.names import may_name_secret
from forge.spec.redaction.spans import doubtful_parts, holds_secrets
from forge.spec.schema_lookup import description_at, keys_at, step_types
from forge.spec.source import Source
from forge.spec.suggestions import did_you_mean, nearest
from praxis_frozen import Frozen

UNSUPPORTED_KEYS = {"profiles": "profiles are not supported yet"}
"""Reserved keys at the top of forge.yaml or under `spec`, with the message that replaces `unknown key`."""

_COMPOSE_KEYS = {"command": "args", "environment": "env"}
"""Docker Compose keys and their Forge equivalents."""

_REUSE_KEYS = {
    "include": "include belongs at the top of the file, beside spec",
    "lists": "lists belongs directly under spec",
    "repeat": "in an entry of a list, write `repeat: NAME in lists.LIST`, and declare the list in spec.lists",
    "extends": "only a stack or a named entry, such as a service, can extend another",
    "remove": "write `remove: true` in a named entry, such as a service; null removes a key or a stack",
}
"""Hints for `include`, `repeat` and similar keys when they stand in the wrong place."""

_EXPECTED_TYPES = {
    "string_type": ValueType.STRING,
    "int_type": ValueType.INTEGER,
    "bool_type": ValueType.BOOLEAN,
    "tuple_type": ValueType.LIST,
    "mapping_type": ValueType.MAPPING,
    "dict_type": ValueType.MAPPING,
    "model_type": ValueType.MAPPING,
    "model_attributes_type": ValueType.MAPPING,
}


class SchemaViolation(Frozen):
    """A schema error at a path in forge.yaml.

    Attributes:
        on_key: True if the error is about the key itself, and not about its value.
        unknown, missing: True if the error reports an unknown key, or a missing one.
        hides: The paths of values that may be secret, and must be masked in error excerpts.
        echo: True if it only results from another error, such as a list that is too short because its items
            are invalid.
    """

    code: str
    message: str
    path: Path
    help: str = ""
    on_key: bool = False
    unknown: bool = False
    missing: bool = False
    hides: tuple[Path, ...] = ()
    echo: bool = False

    def at(self, source: Source) -> Problem:
        return source.raw_problem(self.code, self.message, self.path, help=self.help, on_key=self.on_key)


def translate_error(error: ErrorDetails, source: Source) -> SchemaViolation:
    """Convert a pydantic error to a violation at the matching path in the file."""
    path, on_key = _path(error["loc"])
    path, root = source.original(path), source.root
    kind, context = error["type"], error.get("ctx") or {}
    if kind.startswith("FG"):
        return SchemaViolation(
            kind, context["text"], path, context["help"], on_key, missing="missing" in context
        )
    if kind == "extra_forbidden":
        return _unknown_key(path, root)
    if kind == "missing":
        return _missing(path, root)
    if kind == "union_tag_not_found":
        help_ = f"one of {', '.join(step_types())}"
        return SchemaViolation(
            "FG0105", '"type" is missing', path, help_, missing=True, hides=_sibling_keys(path, root)
        )
    if kind == "union_tag_invalid":
        wrong = _not_one_of(
            "a step type", context["tag"], _options(context["expected_tags"]), (*path, "type")
        )
        return replace(wrong, hides=_sibling_keys(path, root))
    if kind == "literal_error":
        return _not_one_of("", error["input"], _options(context["expected"]), path)
    if kind in _EXPECTED_TYPES:
        return _wrong_type(_EXPECTED_TYPES[kind], path, root)
    return _out_of_bounds(kind, context, path, root)


def _path(loc: tuple[int | str, ...]) -> tuple[Path, bool]:
    """Convert a pydantic error location to a path in forge.yaml, and say whether the error is about a key.

    pydantic's step-type tags and its `[key]` marker are removed.
    """
    path: list[str | int] = []
    tag_read = False
    for step in loc:
        if step == "[key]":
            return tuple(path), True
        in_step = len(path) > 1 and path[-2] == "steps" and isinstance(path[-1], int) and path[1] == "stacks"
        if in_step and not tag_read:
            tag_read = True
            continue
        tag_read = False
        path.append(step)
    return tuple(path), False


def _unknown_key(path: Path, root: Node) -> SchemaViolation:
    key = str(path[-1])
    if key in UNSUPPORTED_KEYS and len(path) <= 2:
        return SchemaViolation(
            "FG0103", UNSUPPORTED_KEYS[key], path, "remove it", on_key=True, unknown=True, hides=(path,)
        )
    known = keys_at(path[:-1], _type_at(root, path[:-1]))
    same = _COMPOSE_KEYS.get(key)
    help_ = f'Forge calls this "{same}"' if same in known else did_you_mean(key, known)
    if key not in _REUSE_KEYS and (near := get_close_matches(key, [*known, *_REUSE_KEYS], 1, 0.8)):
        help_ = did_you_mean(key, near) if near[0] in _REUSE_KEYS else help_
    help_ = _REUSE_KEYS.get(key, help_)
    if key == "replicas" and "aliases" in known:
        help_ = "make copies with `repeat` or `extends`; a name in their `aliases` resolves to all of them"
    meant = same or nearest(key, known)
    # An unknown key in upper case, or with a name like that of a secret, is probably a variable that has
    # slipped out of `env`. Its value is masked in the excerpt.
    is_variable = key.isupper() or may_name_secret(key)
    hides = (path,) if is_variable or _may_be_secret(meant, path, root) else ()
    return SchemaViolation(
        "FG0103", f'unknown key "{display_key(key)}"', path, help_, on_key=True, unknown=True, hides=hides
    )


def _may_be_secret(key: str | int, path: Path, root: Node) -> bool:
    """Whether the misplaced value at *path* may be secret, and must be masked in its error's excerpt.

    *key* is the key that the user probably meant, or "" if that is unknown.
    """
    node = at(root, path)
    if node is None or not key or isinstance(key, int) or "build" in path:
        return True
    return holds_secrets(key) or bool(doubtful_parts(node))


def _missing(path: Path, root: Node) -> SchemaViolation:
    name = at(root, (*path[:-1], "name"))
    is_only_settings = at(root, (*path[:-1], "restartOnChange")) is not None
    if path[-1] == "image" and is_only_settings and isinstance(name, ScalarNode):
        message = f'the service "{display_key(name.text)}" has neither a command nor an image'
        help_ = "if you have deleted it from the Procfile or the Compose file, delete this entry too"
        return SchemaViolation("FG0105", message, path[:-1], help_, missing=True)
    about = description_at(path)
    return SchemaViolation(
        "FG0105", f'"{path[-1]}" is missing', path[:-1], f"{path[-1]}: {about}", missing=True
    )


def _sibling_keys(path: Path, root: Node) -> tuple[Path, ...]:
    """Return the paths of all keys but `type` in a step of unknown type, so that their values get masked."""
    node = at(root, path)
    keys = node.entries if isinstance(node, MapNode) else {}
    return tuple((*path, key) for key in keys if key != "type")


def _not_one_of(what: str, value: object, options: list[str], path: Path) -> SchemaViolation:
    """Build the error for a value that is not one of *options*, suggesting the closest option.

    *what* describes the options, as in `a step type`. If it is empty, the message lists them instead.
    """
    if len(options) == 1:
        return SchemaViolation("FG0104", f'must be "{options[0]}"', path, f'write "{options[0]}"')
    near = nearest(value, options) if isinstance(value, str) else ""
    said = f'"{value}" is not' if near else "this is not" if isinstance(value, str) else "must be a string,"
    listed = f"one of {', '.join(options)}"
    help_ = f'did you mean "{near}"?' if near else listed if what else ""
    return SchemaViolation("FG0104", f"{said} {what or listed}", path, help_)


def _wrong_type(wanted: ValueType, path: Path, root: Node) -> SchemaViolation:
    node = at(root, path)
    if node is None:  # the path points inside an element written in short form
        node = at(root, path[:-1])
    has, help_ = kind_of(node) if node else ValueType.NOTHING, ""
    if has is ValueType.NOTHING:
        help_ = "write a value, or remove the key"
    elif wanted is ValueType.STRING and has in (ValueType.NUMBER, ValueType.BOOLEAN):
        help_ = "put the value in quotes"
    elif wanted in (ValueType.INTEGER, ValueType.BOOLEAN) and has is ValueType.STRING:
        example = "true or false" if wanted is ValueType.BOOLEAN else wanted
        quoted = isinstance(node, ScalarNode) and not node.plain
        help_ = "write it without quotes" if quoted else f"write {example}"
    elif wanted is ValueType.LIST:
        help_ = "write one or more items, each after a dash, or in [ ]"
    elif wanted is ValueType.MAPPING:
        keys = keys_at(path)
        help_ = (
            f"write a mapping with these keys: {', '.join(keys)}"
            if keys
            else "write lines of `name: value`, no dashes"
        )
    return SchemaViolation(
        "FG0104",
        f"expected {wanted}, got {has}",
        path,
        help_,
        hides=(path,)
        if wanted in (ValueType.LIST, ValueType.MAPPING) and path and _may_be_secret(path[-1], path, root)
        else (),
    )


def _out_of_bounds(kind: str, context: dict[str, Any], path: Path, root: Node) -> SchemaViolation:
    message = {
        "greater_than_equal": "must be at least {ge}",
        "less_than_equal": "must be at most {le}",
        "too_short": "must have at least {min_length} item(s)",
        "too_long": "must have at most {max_length} items",
        "string_too_long": "must have at most {max_length} characters",
    }.get(kind, "has an invalid format")
    help_, node = description_at(path), at(root, path)
    echo = kind == "too_short" and isinstance(node, ListNode) and bool(node.items)
    return SchemaViolation("FG0104", message.format(**context), path, help_, echo=echo)


def _options(expected: str) -> list[str]:
    """Parse pydantic's list of options, `'a', 'b' or 'c'`."""
    return [part for part in expected.split("'")[1::2] if part]


def _type_at(root: Node, path: Path) -> str:
    node = at(root, (*path, "type"))
    return str(node.value) if isinstance(node, ScalarNode) else ""
