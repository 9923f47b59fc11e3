"""Sets of field paths in the FieldsV1 format.

Path elements are kept in their wire form, which also defines their order:

f:spec is a field or map key, shown as .spec
k:{"name":"a"} is a list-map item, shown as [name="a"]
v:"x" is a set item, shown as [="x"]
i:0 is a list index, shown as [0]

On the wire a set is a tree of objects, where the key "." marks the parent path as a member.
"""

import json
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, Final

type Path = tuple[str, ...]
RANK: Final = {"f": 0, "k": 1, "v": 2, "i": 3}


class FieldsV1Error(ValueError):
    """An invalid FieldsV1 document."""


class FieldSet:
    """A trie of field paths. `members` end at this node, and `children` continue below it."""

    __slots__ = ("children", "members")

    def __init__(self) -> None:
        self.members: set[str] = set()
        self.children: dict[str, FieldSet] = {}

    def __bool__(self) -> bool:
        return bool(self.members) or any(self.children.values())

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, FieldSet):
            return NotImplemented
        mine, theirs = _nonempty_children(self), _nonempty_children(other)
        return self.members == other.members and mine == theirs

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"FieldSet({', '.join(map(format_path, self))})"

    def __iter__(self) -> Iterator[Path]:
        """Yield paths in kube-apiserver's order, members before children."""
        for step in sorted(self.members, key=_sort_key):
            yield (step,)
        for step in sorted(self.children, key=_sort_key):
            for rest in self.children[step]:
                yield (step, *rest)

    def add(self, path: Path) -> None:
        """Add a path. The empty path is ignored."""
        at = self
        for step in path[:-1]:
            at = at.children.setdefault(step, FieldSet())
        if path:
            at.members.add(path[-1])

    def has(self, step: str) -> bool:
        """Return whether the set contains the path that consists only of *step*, such as `f:spec`."""
        return step in self.members

    def below(self, step: str) -> FieldSet:
        """Return the paths under the path element *step*, such as `f:spec`, relative to it. May be empty."""
        return self.children.get(step) or EMPTY

    def union(self, other: FieldSet) -> FieldSet:
        result = FieldSet()
        result.members = self.members | other.members
        for step in self.children.keys() | other.children.keys():
            result.children[step] = self.below(step).union(other.below(step))
        return result

    def intersection(self, other: FieldSet) -> FieldSet:
        result = FieldSet()
        result.members = self.members & other.members
        for step in self.children.keys() & other.children.keys():
            if found := self.children[step].intersection(other.children[step]):
                result.children[step] = found
        return result

    def difference(self, other: FieldSet) -> FieldSet:
        """Return a new set without the exact paths in *other*. Paths below them are kept."""
        result = FieldSet()
        result.members = self.members - other.members
        for step, child in self.children.items():
            if left := child.difference(other.below(step)):
                result.children[step] = left
        return result

    def without(self, other: FieldSet) -> FieldSet:
        """Return a new set without the paths in *other* and without all paths below them."""
        result = FieldSet()
        result.members = self.members - other.members
        for step, child in self.children.items():
            if step not in other.members and (left := child.without(other.below(step))):
                result.children[step] = left
        return result

    def as_json(self) -> dict[str, Any]:
        """Serialize to FieldsV1 with sorted keys."""
        return dict(sorted(self._entries(), key=lambda entry: _sort_key(entry[0])))

    def _entries(self) -> Iterator[tuple[str, dict[str, Any]]]:
        for step in self.members:
            below = self.children.get(step)
            yield step, {".": {}, **below.as_json()} if below else {}
        for step, child in self.children.items():
            if step not in self.members and child:
                yield step, child.as_json()


EMPTY: Final = FieldSet()


def of(*paths: Path) -> FieldSet:
    result = FieldSet()
    for path in paths:
        result.add(path)
    return result


def parse(document: Any) -> FieldSet:
    """Parse a FieldsV1 document. Raises FieldsV1Error."""
    if not isinstance(document, Mapping):
        raise FieldsV1Error("expected an object")
    result = FieldSet()
    for raw, inside in document.items():
        if raw == ".":
            continue
        step, below = _canonical(raw), parse(inside)
        if not inside or "." in inside:
            result.members.add(step)
        if below:
            result.children[step] = below
    return result


@lru_cache(maxsize=4096)
def _canonical(step: str) -> str:
    kind, colon, rest = step.partition(":")
    if not colon or kind not in RANK:
        raise FieldsV1Error(f"invalid path element: {step}")
    if kind == "f":
        return step
    try:
        value = json.loads(rest)
    except ValueError, RecursionError:
        raise FieldsV1Error(f"invalid path element: {step}") from None
    if (kind == "k") != isinstance(value, dict) or (kind == "i") != (type(value) is int and kind == "i"):
        raise FieldsV1Error(f"invalid path element: {step}")
    return f"{kind}:{compact(value)}"


def compact(value: Any) -> str:
    """Serialize JSON with sorted keys and no whitespace."""
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)


def format_path(path: Path) -> str:
    """Format a path for messages, as in `.spec.ports[name="http"].port`."""
    return "".join(map(_format_step, path))


def _format_step(step: str) -> str:
    kind, _, rest = step.partition(":")
    if kind == "f":
        return f".{rest}"
    if kind == "k":
        return "[" + ",".join(f"{k}={_literal(v)}" for k, v in sorted(json.loads(rest).items())) + "]"
    return f"[={_literal(json.loads(rest))}]" if kind == "v" else f"[{rest}]"


def _literal(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)


def _sort_key(step: str) -> tuple[int, str]:
    return RANK.get(step[:1], 0), step


def _nonempty_children(fields: FieldSet) -> dict[str, FieldSet]:
    return {step: child for step, child in fields.children.items() if child}
