"""Expand `repeat: NAME in PATH` and the templates that read its variable or spec.lists."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace

from forge.spec.expression import ROOTS
from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, Span, child, display_key, kind_of
from forge.spec.reuse.errors import Budget, ReuseError
from forge.spec.reuse.merge import is_inherited
from forge.spec.reuse.syntax import REPEAT, VARIABLE, fill
from forge.spec.suggestions import did_you_mean

type Variables = Mapping[str, Node]


class Repeater:
    """Expands `repeat` entries, and templates that read `spec.lists`, in a copy of a YAML tree.

    A list in `spec.lists` may be built from other lists. Raises ReuseError.
    """

    def __init__(self, lists: Node | None) -> None:
        self._written = _checked(lists)
        self._lists: dict[str, Node | None] = {}
        self._budget = Budget()
        for name, node in self._written.items():
            self._list(name, node.span, 0)

    def expand(self, node: Node, variables: Variables, depth: int = 0) -> Node:
        self._budget.spend(node.span, depth=depth)
        if isinstance(node, MapNode):
            entries = {key: self.expand(value, variables, depth + 1) for key, value in node.entries.items()}
            return replace(node, entries=entries)
        if isinstance(node, ListNode):
            items = [made for item in node.items for made in self._entries(item, variables, depth + 1)]
            return replace(node, items=items)
        if isinstance(node.value, str) and "{{" in node.value:
            return self._text(node, variables, depth)
        return node

    def _entries(self, entry: Node, variables: Variables, depth: int) -> Iterator[Node]:
        """Yield the entries that one list entry expands to: one for each item of its `repeat`.

        An entry without `repeat` is yielded once. So is one whose `repeat` refers to neither spec.lists nor a
        repeat variable, since that key is then ordinary data, such as a Helm chart's value.
        """
        repeat = child(entry, "repeat")
        found = re.fullmatch(REPEAT, repeat.text) if isinstance(repeat, ScalarNode) else None
        if not found or not repeat or not isinstance(entry, MapNode):
            yield self.expand(entry, variables, depth)
            return
        name, words, shown = found[1], found[2].split("."), f"repeat: {found[0]}"
        if words[0] != "lists" and words[0] not in variables:
            yield self.expand(entry, variables, depth)
            return
        if name in (*ROOTS, *variables, "lists", "inherited"):
            message = f'"{name}" already has a meaning in templates'
            raise ReuseError("FG0152", message, repeat.span, "choose another name for the variable", shown)
        items = self._look_up(words, variables, repeat.span, depth)
        if not isinstance(items, ListNode):
            raise ReuseError("FG0152", f"{found[2]} is {kind_of(items)}, not a list", repeat.span, "", shown)
        rest = {key: value for key, value in entry.entries.items() if key != "repeat"}
        body = rest["value"] if rest.keys() == {"value"} else replace(entry, entries=rest)
        for item in items.items:
            self._budget.spend(entry.span)
            yield from self._entries(body, {**variables, name: item}, depth + 1)

    def _text(self, node: ScalarNode, variables: Variables, depth: int) -> Node:
        """Substitute the variables of `repeat` and spec.lists in a string node.

        A string that is a single template becomes the value itself, with its type and its position.
        """
        known = {*variables, "lists"}
        if (whole := VARIABLE.fullmatch(node.text)) and (words := whole[1].split("."))[0] in known:
            return self.expand(self._look_up(words, variables, node.span, depth), {}, depth + 1)

        def value(words: list[str]) -> str:
            found = self._look_up(words, variables, node.span, depth)
            if not isinstance(found, ScalarNode) or found.value is None:
                shown = _shown(words)
                message = f"{shown} is {kind_of(found)}, so it cannot be part of a string"
                raise ReuseError("FG0153", message, node.span, "select a field that has a value", shown)
            self._budget.spend(node.span, 0, text=found.text)
            return found.text

        self._budget.spend(node.span, 0, text=node.text)
        text = fill(node.text, known, value)
        return replace(node, value=text, text=text)

    def _look_up(self, words: list[str], variables: Variables, span: Span, depth: int) -> Node:
        if words[0] != "lists":
            node, done = variables[words[0]], 1
        elif words[1:] and words[1] in self._written:
            node, done = self._list(words[1], span, depth + 1), 2
        else:
            name = "".join(words[1:2])
            help_ = (
                did_you_mean(name, self._written)
                or "declare it under spec.lists; a `for-each` step loops over a cluster's property"
            )
            raise ReuseError("FG0152", f'there is no list "{name}"', span, help_, ".".join(words))
        for word in words[done:]:
            inner = child(node, int(word) if re.fullmatch(r"[0-9]{1,9}", word) else word)
            if inner is None:
                keys = [display_key(key) for key in node.entries] if isinstance(node, MapNode) else []
                where = f"line {node.span.line}" + (f" of {node.span.file}" if node.span.file else "")
                if span.file and not node.span.file:
                    where += " of the main file"
                message = f'{_shown(words)}: the entry in {where} has no "{word}"'
                raise ReuseError("FG0153", message, span, did_you_mean(word, keys), _shown(words))
            node = inner
        return node

    def _list(self, name: str, span: Span, depth: int) -> Node:
        if name not in self._lists:
            # None marks a list that is being expanded, so that a list that refers to itself is detected.
            self._lists[name] = None
            self._lists[name] = self.expand(self._written[name], {}, depth)
        if (found := self._lists[name]) is None:
            raise ReuseError("FG0151", f'the list "{name}" is built from itself', span)
        return found


def _checked(lists: Node | None) -> dict[str, ListNode]:
    if lists is None:
        return {}
    help_ = "write each list under its name, such as lists: {regions: [east, west]}"
    if not isinstance(lists, MapNode):
        raise ReuseError("FG0152", f"spec.lists must be a mapping, got {kind_of(lists)}", lists.span, help_)
    found = {}
    for name, node in lists.entries.items():
        if not isinstance(node, ListNode):
            raise ReuseError("FG0152", f"expected a list, got {kind_of(node)}", lists.keys[name], help_)
        found[name] = replace(node, items=[item for item in node.items if not is_inherited(item)])
    return found


def _shown(words: list[str]) -> str:
    return f"{{{{ {'.'.join(words)} }}}}"
