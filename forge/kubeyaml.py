"""Read YAML as kubectl and kube-apiserver do: go-yaml's YAML 1.1, converted to JSON types.

`y` is true and 0644 is 420, but 12:30 and 2024-01-01 stay strings.
"""

import math
import re
from collections.abc import Iterator
from typing import Any

import yaml

MAX_DEPTH = 200
"""Maximum nesting of a manifest. Typical objects have about 15 levels, large CRDs 60."""
MAX_VALUES = 500_000
"""The maximum number of values in a YAML document after its aliases are expanded.

A Kubernetes object is at most 1.5 MiB.
"""
ERRORS = (yaml.YAMLError, ValueError, TypeError, RecursionError)
"""The exception types that reading an invalid document raises."""

_WORDS: dict[str, object] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "on", "On", "ON", "true", "True", "TRUE"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "off", "Off", "OFF", "false", "False", "FALSE"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **{sign + word: math.inf for sign in ("", "+", "-") for word in (".inf", ".Inf", ".INF")},
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
}
_INT = re.compile(r"[-+]?(?:0[bB][01]{1,99}|0[oO]?[0-7]{1,99}|0[xX][0-9a-fA-F]{1,99}|[1-9][0-9]{0,99})")
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_PLAIN = "!plain"


def scalar(text: str) -> object:
    """Convert an unquoted scalar to a boolean, null, number or string, as go-yaml does."""
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "+-.0123456789":
        return text
    digits = text.replace("_", "")
    if _INT.fullmatch(digits):
        whole = int(digits, 8 if re.fullmatch(r"[-+]?0[0-7]+", digits) else 0)
        if -(2**63) <= whole < 2**64:
            return whole
    if not _FLOAT.fullmatch(digits) or text.startswith("._") or math.isinf(number := float(digits)):
        return text
    return int(number) if number.is_integer() and abs(number) < 2**63 else number  # Go writes 1.0 as 1


class Loader(yaml.composer.Composer, yaml.CSafeLoader):
    """A YAML loader that reads as go-yaml does, and cannot overflow the C stack on deep nesting.

    It combines libyaml's parser, of which go-yaml is a port, with PyYAML's Python composer.
    """

    def __init__(self, text: str | bytes) -> None:
        yaml.CSafeLoader.__init__(self, text)
        yaml.composer.Composer.__init__(self)

    def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
        """Compose the next YAML node, letting it reuse an earlier anchor name.

        YAML allows that, but PyYAML rejects it.
        """
        event: Any = self.peek_event()
        if not isinstance(event, yaml.AliasEvent):
            self.anchors.pop(event.anchor, None)
        return super().compose_node(parent, index)

    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:
        if kind is yaml.ScalarNode and implicit[0]:
            return "tag:yaml.org,2002:merge" if value == "<<" else _PLAIN
        return super().resolve(kind, value, implicit)


for _tag in (_PLAIN, *(f"tag:yaml.org,2002:{name}" for name in ("merge", "int", "float", "bool"))):
    Loader.add_constructor(_tag, lambda _, node: scalar(str(node.value)))


def documents(text: str | bytes) -> Iterator[yaml.Node]:
    """Yield the root node of each document in a YAML stream. Raises one of ERRORS."""
    loader = Loader(text)
    try:
        while loader.check_node() and (node := loader.get_node()):
            yield node
    finally:
        loader.dispose()


def value(node: yaml.Node, max_depth: int = MAX_DEPTH) -> Any:
    """Convert the root node of a YAML document to JSON types. Raises one of ERRORS."""
    return to_json(Loader("").construct_document(node), max_depth)


def untagged_value(node: yaml.Node) -> Any:
    """Like `value`, but ignore tags such as `!unsafe`, as helm does in a values file."""
    return to_json(_UntaggedLoader("").construct_document(node))


class _UntaggedLoader(Loader):
    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        if isinstance(node, yaml.ScalarNode) and node.tag == "tag:yaml.org,2002:binary":
            return self.construct_yaml_binary(node).decode("utf-8", "replace")
        if node.tag != _PLAIN:
            kind = {"MappingNode": "map", "SequenceNode": "seq"}.get(type(node).__name__, "str")
            node.tag = f"tag:yaml.org,2002:{kind}"
        return super().construct_object(node, deep)


def to_json(parsed: object, max_depth: int = MAX_DEPTH) -> object:
    """Copy a parsed YAML document into JSON types, with string keys.

    Raises ValueError if it is nested deeper than *max_depth*, has more than MAX_VALUES values, or has a value
    that JSON cannot represent.
    """
    left = MAX_VALUES

    def plain(inner: object, depth: int) -> object:
        nonlocal left
        left -= 1
        if depth > max_depth:
            raise ValueError(f"it is nested more than {max_depth} levels deep")
        # YAML aliases that refer to other aliases let a small file expand to billions of values.
        if left < 0:
            raise ValueError(f"it has more than {MAX_VALUES:,} values after expanding aliases")
        if isinstance(inner, dict):
            return {_key(key): plain(below, depth + 1) for key, below in inner.items()}
        if isinstance(inner, list):
            return [plain(below, depth + 1) for below in inner]
        if inner is None or isinstance(inner, (str, bool, int)):
            return inner
        if isinstance(inner, float) and math.isfinite(inner):
            return inner
        raise ValueError(f"this {type(inner).__name__} value cannot be converted to JSON")

    return plain(parsed, 0)


def _key(key: object) -> str:
    """Convert a mapping key such as 80 or true to a string."""
    if isinstance(key, bool):
        return "true" if key else "false"
    if isinstance(key, (str, int, float)):
        return str(key)
    raise ValueError("a key must be a string")
