"""YAML nodes with source positions.

Lines and columns start at 1. An alias shares its anchor's node object.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from enum import StrEnum

from forge.spec.parser.scalars import Scalar, SpelledFloat
from praxis_frozen import Frozen

Path = tuple[str | int, ...]


class Span(Frozen):
    """The range of a YAML node in its source file. The end position is exclusive.

    Attributes:
        file: The name of the included file that holds the node, or "" for forge.yaml.
        is_compose: True if the value was translated from a Compose file or a Procfile. Inputs are not
            substituted in it, and a path in it is already relative to forge.yaml.
    """

    line: int
    column: int
    end_line: int
    end_column: int
    file: str = ""
    is_compose: bool = False


@dataclass(slots=True, eq=False)
class ScalarNode:
    """A YAML scalar with its source position.

    Attributes:
        plain: True if the scalar was unquoted, so that its type was inferred from `text`.
        written: The scalar's text before `${env:NAME}` inputs were substituted, or None if it had none.
        is_typed_input: True if the whole scalar is an input that declares its type.
    """

    span: Span
    value: Scalar
    plain: bool = True
    weight: int = 1
    written: str | None = None
    text: str = ""
    is_typed_input: bool = False


@dataclass(slots=True, eq=False)
class ListNode:
    """A YAML sequence with its source position. `weight` is its node count after alias expansion."""

    span: Span
    items: list[Node] = field(default_factory=list)
    weight: int = 1


@dataclass(slots=True, eq=False)
class MapNode:
    """A YAML mapping with its source position.

    Attributes:
        keys: The position of each key.
        lost: The values that were dropped, because their key is a duplicate, invalid or overridden. They are
            kept so that error excerpts can mask them.
    """

    span: Span
    entries: dict[str, Node] = field(default_factory=dict)
    keys: dict[str, Span] = field(default_factory=dict)
    lost: list[Node] = field(default_factory=list)
    weight: int = 1


type Node = ScalarNode | ListNode | MapNode


def plain(node: Node, *, written: bool = False) -> object:
    """Convert a YAML node to plain Python values, expanding aliases.

    With *written*, a string keeps its `${env:NAME}` references instead of their values.
    """
    if isinstance(node, MapNode):
        return {key: plain(value, written=written) for key, value in node.entries.items()}
    if isinstance(node, ListNode):
        return [plain(item, written=written) for item in node.items]
    return node.written if written and node.written is not None else node.value


def with_spelled_floats(node: Node) -> Node:
    """Return a copy of a node in which each number with a fraction or an exponent is a `SpelledFloat`."""
    if isinstance(node, MapNode):
        return replace(node, entries={key: with_spelled_floats(one) for key, one in node.entries.items()})
    if isinstance(node, ListNode):
        return replace(node, items=list(map(with_spelled_floats, node.items)))
    if type(node.value) is float:
        return replace(node, value=SpelledFloat.of(node.value, node.text))
    return node


def scalars_in(node: Node | None, path: Path = ()) -> Iterator[tuple[Path, ScalarNode]]:
    """Yield each scalar at or below a node, with its path."""
    if isinstance(node, MapNode):
        for key, value in node.entries.items():
            yield from scalars_in(value, (*path, key))
    elif isinstance(node, ListNode):
        for index, item in enumerate(node.items):
            yield from scalars_in(item, (*path, index))
    elif node is not None:
        yield path, node


def with_scalars(node: Node, change: Callable[[ScalarNode, Path], ScalarNode], path: Path = ()) -> Node:
    """Return a tree with *change* applied to each scalar. Only the nodes above a changed one are copied."""
    if isinstance(node, MapNode):
        entries = {key: with_scalars(value, change, (*path, key)) for key, value in node.entries.items()}
        return node if entries == node.entries else replace(node, entries=entries)
    if isinstance(node, ListNode):
        items = [with_scalars(item, change, (*path, index)) for index, item in enumerate(node.items)]
        return node if items == node.items else replace(node, items=items)
    return change(node, path)


class ValueType(StrEnum):
    """The type of a value in forge.yaml, as an error message names it."""

    MAPPING = "a mapping"
    LIST = "a list"
    NOTHING = "nothing"
    BOOLEAN = "a boolean"
    STRING = "a string"
    NUMBER = "a number"
    INTEGER = "an integer"


def kind_of(node: Node) -> ValueType:
    """Return the type of a node's value."""
    if isinstance(node, MapNode):
        return ValueType.MAPPING
    if isinstance(node, ListNode):
        return ValueType.LIST
    if node.value is None:
        return ValueType.NOTHING
    if isinstance(node.value, bool):
        return ValueType.BOOLEAN
    return ValueType.STRING if isinstance(node.value, str) else ValueType.NUMBER


def child(node: Node, step: str | int) -> Node | None:
    """The value under a key or at an index; None where there is none."""
    if isinstance(node, MapNode) and isinstance(step, str):
        return node.entries.get(step)
    if isinstance(node, ListNode) and isinstance(step, int) and 0 <= step < len(node.items):
        return node.items[step]
    return None


def at(node: Node, path: Path) -> Node | None:
    """Return the YAML node at a path of keys and indices below *node*, or None if there is none."""
    found: Node | None = node
    for step in path:
        if found is None:
            return None
        found = child(found, step)
    return found


def dotted(path: Path) -> str:
    """Format a path for messages, such as `spec.services[0].env.PATH`."""
    text = ""
    for step in path:
        key = step if isinstance(step, int) else display_key(step)
        text += f"[{key}]" if isinstance(step, int) else f".{key}" if text else str(key)
    return text


def display_key(key: str) -> str:
    """Return a mapping key for use in messages, or `***` if it looks like a misplaced, secret value."""
    return key if re.fullmatch(r"[\w./@-]{1,64}", key) else "***"
