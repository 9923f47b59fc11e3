"""Build a tree of YAML 1.2 nodes with source positions from parser events.

Time and memory are bounded: aliases share nodes, and their expanded size is limited. Duplicate keys,
non-string keys and tags are reported as problems. Parsing stops at the first syntax error.
"""

from dataclasses import dataclass, field
from typing import Any

import yaml

from forge.spec.parser.events import MAX_DEPTH, FatalYamlError, YamlProblem, events, fatal_error
from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, Span, display_key, kind_of
from forge.spec.parser.scalars import resolve

MAX_NODES = 200_000
"""The maximum number of YAML nodes after alias expansion. 200 services need about 8,000."""
MAX_PROBLEMS = 500
"""The maximum number of YAML problems reported for a file, since each needs a source excerpt."""


@dataclass(slots=True)
class YamlDocument:
    """A parsed document and its problems. `root` is None if it is empty or a problem was fatal."""

    root: Node | None = None
    faults: list[YamlProblem] = field(default_factory=list)


def compose(text: str, file: str = "") -> YamlDocument:
    """Parse a single YAML document into nodes, collecting its problems.

    *file* is the file name that each node's source position records.
    """
    made = YamlDocument()
    try:
        made.root = _Composer(text, file, made.faults).document()
    except FatalYamlError as stop:
        made.faults.append(stop.fault)
        made.root = None
    return made


class _Composer:
    """Build the node tree from parser events, tracking anchors."""

    def __init__(self, text: str, file: str, faults: list[YamlProblem]) -> None:
        self._file = file
        self._events = events(text)
        self._faults = faults
        self._anchors: dict[str, Node | None] = {}
        self._count = 0

    def document(self) -> Node | None:
        event = self._next()
        while isinstance(event, yaml.StreamStartEvent):
            event = self._next()
        if isinstance(event, yaml.StreamEndEvent):
            return None
        root = self._node(self._next(), 0)
        self._next()  # the document's end
        after = self._next()
        if not isinstance(after, yaml.StreamEndEvent):
            raise fatal_error(
                "FG0101", "a second document begins here", self._span(after), "keep one document in the file"
            )
        return root

    def _next(self) -> Any:
        return next(self._events)

    def _node(self, event: Any, depth: int) -> Node:
        self._count += 1
        if self._count > MAX_NODES:
            raise _too_large(self._span(event))
        if depth > MAX_DEPTH:
            raise fatal_error("FG0106", f"nested deeper than {MAX_DEPTH} levels", self._span(event))
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event)
        if event.anchor is not None:
            # None marks an anchor whose node is still being read. An alias to it would make the tree
            # recursive.
            self._anchors[event.anchor] = None
        self._check_tag(event)
        node: Node
        if isinstance(event, yaml.ScalarEvent):
            node = self._scalar(event)
        elif isinstance(event, yaml.SequenceStartEvent):
            node = self._list(event, depth)
        else:
            node = self._map(event, depth)
        if event.anchor is not None:
            self._anchors[event.anchor] = node
        return node

    def _alias(self, event: Any) -> Node:
        if event.anchor not in self._anchors:
            help_ = "put a value that begins with * in quotes"
            raise fatal_error("FG0106", "this alias refers to an undefined anchor", self._span(event), help_)
        node = self._anchors[event.anchor]
        if node is None:
            raise fatal_error("FG0106", "this alias is inside its own anchor", self._span(event))
        return node

    def _check_tag(self, event: Any) -> None:
        if event.tag not in (None, "!", "tag:yaml.org,2002:str"):
            help_ = "remove it; a value that begins with ! needs quotes"
            if event.tag in ("!reset", "!override"):
                help_ = "null removes a key, `remove: true` removes an entry, and inner lists are replaced"
            self._fault("FG0106", "tags are not supported", self._span(event), help_)

    def _list(self, start: Any, depth: int) -> ListNode:
        items: list[Node] = []
        event = self._next()
        while not isinstance(event, yaml.SequenceEndEvent):
            items.append(self._node(event, depth + 1))
            event = self._next()
        weight = 1 + sum(item.weight for item in items)
        return ListNode(self._between(start, event), items, self._bounded(weight, start))

    def _map(self, start: Any, depth: int) -> MapNode:
        node = MapNode(self._span(start))
        weight, merges = 1, False
        event = self._next()
        while not isinstance(event, yaml.MappingEndEvent):
            key = self._key(event, depth + 1, node)
            value = self._node(self._next(), depth + 1)
            weight += value.weight
            if key is None:
                node.lost.append(value)
            else:
                node.entries[key] = value
                node.keys[key] = self._span(event)
                merges |= key == "<<" and not getattr(event, "style", None)
            event = self._next()
        node.span = self._between(start, event)
        node.weight = self._bounded(weight, start)
        if merges:
            self._merge(node)
        return node

    def _merge(self, node: MapNode) -> None:
        """Expand the YAML merge key `<<` of a mapping in place.

        The mapping's own keys win over merged ones, and an earlier merged mapping wins over a later one.
        """
        value, span = node.entries.pop("<<"), node.keys.pop("<<")
        for source in value.items if isinstance(value, ListNode) else (value,):
            if not isinstance(source, MapNode):
                node.lost.append(source)
                self._fault("FG0106", "a merge key (<<) needs a mapping", span, "write <<: *anchor")
                continue
            node.lost += source.lost
            for key, entry in source.entries.items():
                if key in node.entries:
                    node.lost.append(entry)
                else:
                    node.entries[key], node.keys[key] = entry, source.keys[key]

    def _key(self, event: Any, depth: int, into: MapNode) -> str | None:
        """Read a mapping key. Records a problem and returns None if it is invalid."""
        node = self._node(event, depth)
        span = self._span(event)
        if not isinstance(node, ScalarNode) or not isinstance(node.value, str):
            into.lost.append(node)
            what = f"a key must be a string, got {kind_of(node)}"
            is_template = isinstance(node, MapNode)  # YAML reads {{ x }} as a mapping whose key is a mapping
            help_ = "put a value that begins with {{ in quotes" if is_template else "put the key in quotes"
            self._fault("FG0107", what, span, help_)
            return None
        if node.value in into.entries:
            first = into.keys[node.value]
            what = f'duplicate key "{display_key(node.value)}"; first at {first.line}:{first.column}'
            self._fault("FG0102", what, span, "keep one of the two")
            return None
        return node.value

    def _fault(self, code: str, message: str, span: Span, help_: str) -> None:
        if len(self._faults) < MAX_PROBLEMS:
            self._faults.append(YamlProblem(code, message, span, help_))

    def _bounded(self, weight: int, start: Any) -> int:
        if weight > MAX_NODES:
            raise _too_large(self._span(start))
        return weight

    def _scalar(self, event: Any) -> ScalarNode:
        # The style of an unquoted scalar is an empty string in libyaml, and None in PyYAML's own parser.
        plain = not event.style and event.tag is None
        value = resolve(event.value) if plain else event.value
        return ScalarNode(self._span(event), value, plain, text=event.value)

    def _span(self, event: Any) -> Span:
        return self._between(event, event)

    def _between(self, start: Any, end: Any) -> Span:
        first, last = start.start_mark, end.end_mark
        return Span(first.line + 1, first.column + 1, last.line + 1, last.column + 1, self._file)


def _too_large(span: Span) -> FatalYamlError:
    what = f"more than {MAX_NODES:,} values after expanding aliases"
    return fatal_error("FG0106", what, span, "use fewer aliases, or split the environment")
