"""Find the source spans that may contain secrets.

These are values under keys that commonly hold secrets, values under unknown keys (possible misspellings of
those), and keys that look like misplaced values.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass, field

from forge.spec.expression import ROOTS
from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, Span, display_key
from forge.spec.redaction.names import may_name_secret
from forge.spec.redaction.plain import doubtful_arguments, is_plain_setting

SECRET_KEYS = frozenset(
    {"values", "properties", "secrets", "inputs", "kindConfig", "lists", "files", "labels"}
)
"""The forge.yaml keys under which error excerpts mask every value. Nested keys stay visible."""

SECRET_LISTS = frozenset({"env", "stdin", "data", "password", "patch"})
"""The forge.yaml keys that hold only strings, all of which are masked in error excerpts.

A collection nested under such a key is a mistake, and is masked entirely.
"""

COMMAND_KEYS = frozenset({"args", "command", "entrypoint", "unless", "undo", "process"})
"""The forge.yaml keys that hold a command. Error excerpts mask the arguments that may be secrets."""

_REFERENCE = re.compile(rf"\$\{{env:\w+\}}|\{{\{{ *(?:{'|'.join(ROOTS)})(?:[.\[][\w.\[\]-]+)? *\}}\}}")
_WITH_PLAIN_VALUES = ("env", "values", "properties", "labels", "kindConfig")
"""The masked fields in which a plain word or number stays visible, so that an error shows what is wrong."""


def holds_secrets(key: str) -> bool:
    return key in SECRET_KEYS or key in SECRET_LISTS


def doubtful_parts(node: Node) -> list[Node]:
    """Return the YAML nodes of the arguments of a command that may be secrets.

    *node* is a string or a list of strings. A node of any other shape is returned whole.
    """
    items = node.items if isinstance(node, ListNode) else [node]
    words = [item.written or item.text for item in items if isinstance(item, ScalarNode)]
    if len(words) < len(items):
        return [node]
    return [items[index] for index in doubtful_arguments(words)]


def _is_plain_literal(node: ScalarNode, path: Path) -> bool:
    is_named = isinstance(path[-1], str) and path[-1] not in _WITH_PLAIN_VALUES
    is_literal = bool(node.text) and node.written is None
    return is_named and is_literal and is_plain_setting(str(path[-1]), node.text)


def _is_no_secret(node: ScalarNode, path: Path) -> bool:
    """Whether a scalar only refers to a value, or is a field of an input other than its default."""
    if _REFERENCE.fullmatch(node.written or node.text):
        return True
    if path[:2] != ("spec", "inputs") or len(path) != 4:
        return False
    if path[3] == "name":  # NAME=value would be a misplaced secret
        return node.text.isidentifier()
    return path[3] in ("type", "description") or isinstance(node.value, bool)


def secret_spans(root: Node, hides: Collection[Path] = (), file: str = "") -> dict[int, list[Span]]:
    """Map each line number of *file* to the spans on it that may hold secrets and must be masked.

    *hides* has the paths of further fields whose values are masked entirely.
    """
    search = _SpanFinder(frozenset(hides), file)
    search.visit(root, (), secret=False)
    return search.spans


@dataclass(slots=True)
class _SpanFinder:
    """Collect secret spans, visiting aliased nodes once to bound the work."""

    hides: frozenset[Path]
    file: str
    spans: dict[int, list[Span]] = field(default_factory=dict)
    hidden: set[Span] = field(default_factory=set)
    seen: set[tuple[int, bool, bool]] = field(default_factory=set)

    def visit(self, node: Node, path: Path, *, secret: bool, flat: bool = False) -> None:
        """Collect the source spans to mask in a YAML node and below it.

        With *secret*, every scalar is masked. With *flat*, the node should hold only strings, as `env` does,
        so a collection nested in it is masked entirely, including its keys.
        """
        secret = secret or path in self.hides
        visited = (id(node), secret, self._may_show(path))
        if visited in self.seen:
            return
        self.seen.add(visited)
        if isinstance(node, MapNode):
            self._visit_map(node, path, secret=secret, flat=flat)
        elif isinstance(node, ListNode):
            for index, item in enumerate(node.items):
                self._visit_inner(item, (*path, index), secret=secret, flat=flat)
        elif (
            secret
            and not _is_no_secret(node, path)
            and not (self._may_show(path) and _is_plain_literal(node, path))
        ):
            self._hide(node.span)

    def _may_show(self, path: Path) -> bool:
        """Whether *path* lies in a field whose plain values are shown, and below no name of a secret."""
        names = [step for step in path if isinstance(step, str)]
        fields = [index for index, name in enumerate(names) if name in _WITH_PLAIN_VALUES]
        if not fields or any(path[: len(unknown)] == unknown for unknown in self.hides):
            return False
        others = [name for name in names if name not in _WITH_PLAIN_VALUES]
        if any(holds_secrets(name) or name in COMMAND_KEYS or name.startswith("x-") for name in others):
            return False
        return not any(name == "value" or may_name_secret(name) for name in names[fields[0] :])

    def _visit_map(self, node: MapNode, path: Path, *, secret: bool, flat: bool) -> None:
        for key, value in node.entries.items():
            strange = display_key(key) != key
            if strange:
                self._hide(node.keys[key])
            if key in SECRET_LISTS:
                self.visit(value, (*path, key), secret=True, flat=True)
            elif key in COMMAND_KEYS:
                is_hidden = secret or (*path, key) in self.hides or path[-1:] == ("build",)
                for part in [value] if is_hidden else doubtful_parts(value):
                    self.visit(part, (*path, key), secret=True, flat=True)
            else:
                below = secret or strange or key in SECRET_KEYS or key.startswith("x-")
                self._visit_inner(value, (*path, key), secret=below, flat=flat)
        for lost in node.lost:
            self._hide(lost.span)
            self.visit(lost, (), secret=True)

    def _visit_inner(self, node: Node, path: Path, *, secret: bool, flat: bool) -> None:
        if flat and not isinstance(node, ScalarNode):
            self._hide(node.span)
        self.visit(node, path, secret=secret)

    def _hide(self, span: Span) -> None:
        if span.file != self.file or span in self.hidden:
            return
        self.hidden.add(span)
        for line in range(span.line, span.end_line + 1):
            self.spans.setdefault(line, []).append(span)
