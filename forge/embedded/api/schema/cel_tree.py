"""Decode the syntax tree of a compiled CEL expression from its cel.expr.CheckedExpr protobuf.

Only the parts needed for type checking are kept.
"""

from collections.abc import Iterator
from typing import Final

from forge.embedded.api.openapi.wire import fields
from praxis_frozen import Frozen

ANY_VALUE: Final = 2
EXPR: Final = 4
SOURCE: Final = 5
POSITIONS: Final = 4
LITERALS: Final = {2: "bool", 3: "int", 4: "uint", 5: "double", 6: "string", 7: "bytes"}


class CelNode(Frozen):
    """A CEL syntax tree node.

    kind: ident, select, call, list, struct, comprehension or literal.
    name: the variable, field, function or loop variable, or a literal's type.
    parts: the children; a comprehension's range comes first.
    tests: true if this select node is the argument of `has()`.
    at: the node's offset in the expression text, or -1 if unknown.
    value_name: the second variable of a comprehension such as `all(k, v, ...)`.
    """

    kind: str
    name: str = ""
    parts: tuple[CelNode, ...] = ()
    tests: bool = False
    at: int = -1
    value_name: str = ""

    def walk(self) -> Iterator[CelNode]:
        yield self
        for part in self.parts:
            yield from part.walk()

    def mentions(self, name: str) -> bool:
        """Return whether the expression references the variable *name*."""
        return any(node.kind == "ident" and node.name == name for node in self.walk())


def read(serialized: bytes) -> CelNode:
    """Decode a CEL syntax tree from the protobuf that a compiled expression's `serialize()` returns."""
    checked = fields(_bytes(fields(serialized).get(ANY_VALUE)))
    source = fields(_bytes(checked.get(SOURCE)))
    places = {}
    for entry in source.get(POSITIONS, ()):
        pair = fields(entry if isinstance(entry, bytes) else b"")
        places[_int(pair.get(1))] = _int(pair.get(2))
    return _node(_bytes(checked.get(EXPR)), places)


def _node(message: bytes, places: dict[int, int]) -> CelNode:
    found = fields(message)
    at = places.get(_int(found.get(2)), -1)
    if 4 in found:
        return CelNode("ident", _text(fields(_bytes(found[4])).get(1)), at=at)
    if 5 in found:
        inner = fields(_bytes(found[5]))
        operand = _node(_bytes(inner.get(1)), places)
        return CelNode("select", _text(inner.get(2)), (operand,), bool(_int(inner.get(3))), at)
    if 6 in found:
        inner = fields(_bytes(found[6]))
        parts = [*inner.get(1, ()), *inner.get(3, ())]
        return CelNode("call", _text(inner.get(2)), _nodes(parts, places), at=at)
    if 7 in found:
        return CelNode("list", "", _nodes(fields(_bytes(found[7])).get(1, []), places), at=at)
    if 8 in found:
        result = [fields(e if isinstance(e, bytes) else b"") for e in fields(_bytes(found[8])).get(2, ())]
        parts = [part for entry in result for key in (3, 4) for part in entry.get(key, ())]
        return CelNode("struct", "", _nodes(parts, places), at=at)
    if 9 in found:
        inner = fields(_bytes(found[9]))
        parts = [part for key in (2, 4, 5, 6, 7) for part in inner.get(key, ())]
        name, value_name = _text(inner.get(1)), _text(inner.get(8))
        return CelNode("comprehension", name, _nodes(parts, places), at=at, value_name=value_name)
    kind = next(iter(fields(_bytes(found.get(3)))), 0)
    return CelNode("literal", LITERALS.get(kind, ""), at=at)


def _nodes(parts: list[int | bytes], places: dict[int, int]) -> tuple[CelNode, ...]:
    return tuple(_node(part, places) for part in parts if isinstance(part, bytes))


def _bytes(values: list[int | bytes] | None) -> bytes:
    last = (values or [b""])[-1]
    return last if isinstance(last, bytes) else b""


def _int(values: list[int | bytes] | None) -> int:
    last = (values or [0])[-1]
    return last if isinstance(last, int) else 0


def _text(values: list[int | bytes] | None) -> str:
    return _bytes(values).decode(errors="replace")
