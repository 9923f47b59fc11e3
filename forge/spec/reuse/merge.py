"""Merge one YAML tree over another, for `include` and `extends`.

Mappings merge by key, and null removes a key. A list of named entries merges by name, unless it lies inside
another entry or a stack, where names need not be unique. Any other value replaces the earlier one.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, child, display_key
from forge.spec.reuse.errors import Budget, ReuseError
from forge.spec.reuse.syntax import INHERITED
from forge.spec.suggestions import did_you_mean

_STACKS: Path = ("spec", "stacks")
_INHERITED = re.compile(INHERITED)


class _Removed(ScalarNode):
    """A marker for a key that an overriding file or entry has removed by setting it to null.

    The marker stays in the tree until all merges are done, so that `extends` does not bring the key back.
    """

    __slots__ = ()


def is_inherited(node: Node) -> bool:
    return isinstance(node, ScalarNode) and _INHERITED.fullmatch(node.text) is not None


def entries_of(root: Node, path: Path = ()) -> Iterator[Node]:
    """Yield each stack, and each entry of a list such as spec.services, in a forge.yaml tree.

    These are the nodes that may have `extends` or `remove`. Lists inside them are not searched.
    """
    if isinstance(root, ListNode):
        yield from root.items
    elif isinstance(root, MapNode):
        for key, value in root.entries.items():
            if path == _STACKS:
                yield value
            elif not key.startswith("x-"):
                yield from entries_of(value, (*path, key))


@dataclass(slots=True)
class Merger:
    """Merges YAML trees for `include` and `extends`, without changing them. Raises ReuseError."""

    budget: Budget = field(default_factory=Budget)

    def override(self, base: Node, over: Node, path: Path | None, *, hide: bool = True) -> Node:
        """Return the result of merging *over* into *base*.

        Args:
            path: The nodes' place in forge.yaml. It is None inside a list entry or a stack, where lists do
                not merge by name.
            hide: If true, the values that are replaced are remembered, so that error excerpts mask them.
        """
        if isinstance(over, ScalarNode) and over.value is None:
            return _Removed(over.span, None)
        if isinstance(base, MapNode) and isinstance(over, MapNode):
            return self._mapping(base, over, path, hide=hide)
        if isinstance(base, ListNode) and isinstance(over, ListNode):
            if any(map(is_inherited, over.items)):
                items: list[Node] = []
                for item in over.items:
                    added = base.items if is_inherited(item) else [item]
                    self.budget.spend(item.span, len(added))
                    items += added
                return replace(over, items=items)
            if path is not None and all(_name(item) or child(item, "repeat") for item in base.items):
                return self._by_name(base, over)
        return over

    def _mapping(self, base: MapNode, over: MapNode, path: Path | None, *, hide: bool) -> MapNode:
        self.budget.spend(over.span, len(base.entries) + len(base.lost))
        entries, lost = dict(base.entries), [*base.lost, *over.lost]
        for key, value in over.entries.items():
            if (earlier := entries.get(key)) is None:
                entries[key] = value
                continue
            below = None if path is None or path == _STACKS else (*path, key)
            entries[key] = self.override(earlier, value, below, hide=hide)
            if hide and key != "name" and (entries[key] is value or isinstance(entries[key], _Removed)):
                lost.append(earlier)
        return MapNode(over.span, entries, {**base.keys, **over.keys}, lost)

    def _by_name(self, base: ListNode, over: ListNode) -> ListNode:
        """Merge two lists of entries by their `name`; `remove: true` drops an entry.

        Each earlier entry is matched once, so a name that one file has twice stays a duplicate.
        """
        self.budget.spend(over.span, len(base.items))
        items: list[Node | None] = list(base.items)
        places = {name: index for index, item in enumerate(base.items) if (name := _name(item))}
        for item in over.items:
            if (index := places.pop(_name(item), None)) is None:
                items.append(item)
            elif isinstance(remove := child(item, "remove"), ScalarNode) and remove.value is True:
                items[index] = None
            else:
                items[index] = self.override(base.items[index], item, None)
        return replace(over, items=[item for item in items if item is not None])

    def extend(self, node: Node, path: Path = ()) -> Node:
        """Return the tree with each `extends` of a stack or a named entry resolved."""
        if isinstance(node, ListNode):
            resolve = self._resolver({_name(item): item for item in node.items})
            return replace(node, items=[resolve(item, ()) for item in node.items])
        if not isinstance(node, MapNode):
            return node
        if path == _STACKS:
            resolve = self._resolver(node.entries)
            return replace(node, entries={name: resolve(stack, ()) for name, stack in node.entries.items()})
        entries = {
            k: v if k.startswith("x-") else self.extend(v, (*path, k)) for k, v in node.entries.items()
        }
        return replace(node, entries=entries)

    def _resolver(self, siblings: Mapping[str, Node]) -> Callable[[Node, tuple[str, ...]], Node]:
        done: dict[Node, Node] = {}
        names = {name: node for name, node in siblings.items() if name and isinstance(node, MapNode)}

        def resolve(entry: Node, chain: tuple[str, ...]) -> Node:
            _reject_remove(entry)
            parent = child(entry, "extends")
            if parent is None or isinstance(parent, _Removed) or not isinstance(entry, MapNode):
                return entry
            if entry not in done:
                name = parent.text if isinstance(parent, ScalarNode) else ""
                if name not in names:
                    message = f'there is no "{display_key(name)}" to extend' if name else "expected a name"
                    help_ = did_you_mean(name, names) or "name another entry of the same list"
                    raise ReuseError("FG0154", message, parent.span, help_)
                if name in chain:
                    cycle = " -> ".join(map(display_key, (*chain[chain.index(name) :], name)))
                    raise ReuseError("FG0151", f"these entries extend each other: {cycle}", parent.span)
                self.budget.spend(parent.span, depth=len(chain))
                base = _without(resolve(names[name], (*chain, name)), "name")
                done[entry] = self.override(base, _without(entry, "extends"), None, hide=False)
            return done[entry]

        return resolve


def finish(node: Node, budget: Budget) -> Node:
    """Return a deep copy of a merged YAML tree, without the markers that merging uses.

    Those are the keys that null has removed, and any `{{ inherited }}` entries that are left. A node that
    YAML aliases or `extends` share is copied once for each use.
    """
    budget.spend(node.span, text=node.text if isinstance(node, ScalarNode) else "")
    if isinstance(node, MapNode):
        kept = {k: finish(v, budget) for k, v in node.entries.items() if not isinstance(v, _Removed)}
        return MapNode(node.span, kept, dict(node.keys), node.lost)
    if isinstance(node, ListNode):
        return ListNode(node.span, [finish(item, budget) for item in node.items if not is_inherited(item)])
    return ScalarNode(node.span, node.value, node.plain, written=node.written, text=node.text)


def _name(entry: Node) -> str:
    name = child(entry, "name")
    return name.text if isinstance(name, ScalarNode) else ""


def _without(node: Node, key: str) -> Node:
    if not isinstance(node, MapNode):
        return node
    return replace(node, entries={name: value for name, value in node.entries.items() if name != key})


def _reject_remove(entry: Node) -> None:
    if isinstance(remove := child(entry, "remove"), ScalarNode) and remove.value is True and _name(entry):
        message = f'no included file has an entry "{display_key(_name(entry))}" to remove'
        raise ReuseError("FG0154", message, remove.span, "correct the name, or delete this entry")
