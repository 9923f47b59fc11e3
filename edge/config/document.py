"""Parse YAML into plain values with their source positions.

Scalars follow YAML 1.2, by the same rules as forge.yaml. Merge keys (`<<`) are accepted. Duplicate keys
are errors, and alias expansion is bounded.
"""

import re
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

import yaml

from edge.config.problems import ConfigProblem, ConfigRejected, Path, format_path
from forge.spec.parser import scalars

MAX_BYTES = 4 * 1024 * 1024
# A small file with nested aliases can expand exponentially, so both limits apply after alias expansion. The
# first is ten times the largest realistic file.
_MAX_VALUES = 200_000
_MAX_TEXT_BYTES = 4 * MAX_BYTES  # after alias expansion
_MAX_BRACKETS = 200
_TAGS = {type(None): "null", bool: "bool", int: "int", float: "float", str: "str"}
# Text copied from a web page or a chat often brings Markdown fences and non-breaking spaces. The resulting
# errors do not point to that cause, so a hint is added.
_PASTE_FAULTS = (
    (re.compile(r"\ufeff? *(```|~~~)"), "a Markdown fence; delete that line"),
    (
        re.compile(r"[ -]*(?:[\w.-]+:? *)?([\u00a0\u2007\u202f])"),
        "a non-breaking space; replace it with an ordinary one",
    ),
)


class _Resolver(yaml.resolver.BaseResolver):
    """Types unquoted scalars without YAML 1.1's booleans, dates and base-60 numbers."""

    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:
        if kind is yaml.ScalarNode:
            is_unquoted = implicit[0]
            if is_unquoted and value == "<<":
                return "tag:yaml.org,2002:merge"
            return f"tag:yaml.org,2002:{_TAGS[type(scalars.resolve(value) if is_unquoted else value)]}"
        return self.DEFAULT_SEQUENCE_TAG if kind is yaml.SequenceNode else self.DEFAULT_MAPPING_TAG


class _Loader(_Resolver, yaml.SafeLoader):
    """A SafeLoader that types unquoted scalars by the rules of YAML 1.2."""

    def fetch_flow_collection_start(self, TokenClass: type[yaml.Token]) -> None:  # noqa: N803 - PyYAML's name
        """Open a `[` or `{` collection, or raise RecursionError if too many are already open.

        Scanning takes time quadratic in the number of open brackets.
        """
        if self.flow_level >= _MAX_BRACKETS:
            raise RecursionError
        super().fetch_flow_collection_start(TokenClass)


class _Dumper(_Resolver, yaml.SafeDumper):
    """A SafeDumper that quotes strings that `_Loader` would read as another type, such as `1e3`."""


def dump_yaml(value: object) -> str:
    """Return *value* as block-style YAML, with strings quoted where `read` would take another type."""
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=200)


@dataclass(slots=True)
class YamlDocument:
    """A parsed YAML file.

    positions: the 1-based (line, column) of each key and item.
    problems: errors that did not stop parsing, such as a duplicate key (the first wins) or a bad `<<` merge.
    moved: where validation corrected a misspelt key or shifted a list index, maps the parent's path plus the
        new key or index to the key or index as written in the file.
    unread: paths of unreadable scalars, which parse as None.
    blank: paths with nothing written for their value.
    """

    file: str
    text: str = ""
    value: object = None
    positions: dict[Path, tuple[int, int]] = field(default_factory=dict)
    problems: list[ConfigProblem] = field(default_factory=list)
    moved: dict[Path, str | int] = field(default_factory=dict)
    unread: set[Path] = field(default_factory=set)
    blank: set[Path] = field(default_factory=set)

    def origin(self, path: Path) -> Path:
        """Translate a path in the validated value to the path of the same setting in the file.

        The two differ where validation corrected a misspelt key or dropped an invalid list item.
        """
        found: Path = ()
        for part in path:
            found = (*found, self.moved.get((*found, part), part))
        return found

    def problem(self, path: Path, why: str) -> ConfigProblem:
        """Return a ConfigProblem at the line and column of *path*, or of its nearest known parent."""
        near = path = self.origin(path)
        while near and near not in self.positions:
            near = near[:-1]
        line, column = self.positions.get(near, (0, 0))
        if not self.text.isascii():  # a non-breaking space often parses, as part of a key or a value
            why += _paste_hint(self.text, max(1, line), line + 1)
        return ConfigProblem(self.file, line, column, format_path(path), why)


def _paste_hint(text: str, first_line: int, last_line: int) -> str:
    """Return a hint to append to an error, if these lines show signs of text pasted from a web page.

    The signs are a Markdown fence, or a non-breaking space in the indentation or right after a key. The hint
    mentions the first one, and is empty if there is none.
    """
    lines = text.split("\n", last_line)[first_line - 1 : last_line]
    for number, line in enumerate(lines, first_line):
        for pattern, fault in _PASTE_FAULTS:
            if pattern.match(line):
                return f" (line {number} has {fault})"
    return ""


def read(file: str, text: str) -> YamlDocument:
    """Parse the YAML *text* of *file* into a document with values and source positions.

    Raises ConfigRejected if it is invalid YAML, empty, too large or nested too deeply. Lesser errors, such as
    a duplicate key, are collected in the document's `problems`.
    """
    document = YamlDocument(file, text)
    if len(text.encode(errors="replace")) > MAX_BYTES:
        raise ConfigRejected([ConfigProblem(file, 0, 0, "", f"larger than {MAX_BYTES} bytes")])
    try:
        node = _compose(file, text)
        reader = _Reader(document)
        document.value = reader.value(node, ())
    except RecursionError:
        raise ConfigRejected([ConfigProblem(file, 0, 0, "", "nested too deeply")]) from None
    return document


@lru_cache(maxsize=1)  # `key create` asks five questions of one file
def _compose(file: str, text: str) -> yaml.Node:
    """Compose the YAML node tree. Raises ConfigRejected if the text is invalid or empty."""
    try:
        node = yaml.compose(text, Loader=_Loader)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        line, column = (mark.line + 1, mark.column + 1) if mark else (0, 0)
        why = f"not YAML: {error.problem}{_paste_hint(text, 1, line)}"
        raise ConfigRejected([ConfigProblem(file, line, column, "", why)]) from None
    except yaml.YAMLError:
        why = "not YAML: invalid character"
        raise ConfigRejected([ConfigProblem(file, 0, 0, "", why)]) from None
    if node is None:
        raise ConfigRejected([ConfigProblem(file, 0, 0, "", "the file is empty")])
    return node


class _Reader:
    def __init__(self, document: YamlDocument) -> None:
        self.document = document
        self._constructor = _Loader("")
        self._values_left = _MAX_VALUES
        self._bytes_left = _MAX_TEXT_BYTES

    def value(self, node: yaml.Node, path: Path) -> object:
        self.document.positions.setdefault(path, (node.start_mark.line + 1, node.start_mark.column + 1))
        self._count_values(1, path)
        match node:
            case yaml.MappingNode():
                return self._mapping(node, path)
            case yaml.SequenceNode():
                return [self.value(item, (*path, index)) for index, item in enumerate(node.value)]
            case _:
                self._count_text(node, path)
                return self._scalar(node, path)

    def _mapping(self, node: yaml.MappingNode, path: Path) -> dict[str, object]:
        mapping: dict[str, object] = {}
        for key_node, value_node in self._entries(node, path):
            if not isinstance(key_node, yaml.ScalarNode):
                self._problem(key_node, path, "a key must be text, not a list or a mapping")
                continue
            self._count_text(key_node, path)
            key = str(key_node.value)
            here = (*path, key)
            if key in mapping:
                line = self.document.positions[here][0]
                self._problem(key_node, here, f"appears twice, first on line {line}")
                continue
            self.document.positions[here] = (key_node.start_mark.line + 1, key_node.start_mark.column + 1)
            mapping[key] = self.value(value_node, here)
        return mapping

    def _entries(self, node: yaml.MappingNode, path: Path) -> list[tuple[yaml.Node, yaml.Node]]:
        """Return a mapping's keys and values, with those that `<<` merges in.

        The mapping's own keys win over merged ones, and an earlier merged mapping wins over a later one.
        """
        entries = [entry for entry in node.value if not entry[0].tag.endswith(":merge")]
        merges = [entry for entry in node.value if entry[0].tag.endswith(":merge")]
        for key_node, _ in merges[1:]:
            self._problem(key_node, (*path, "<<"), "appears twice: merge several mappings with <<: [*a, *b]")
        for key_node, value_node in merges[:1]:
            for source in value_node.value if isinstance(value_node, yaml.SequenceNode) else [value_node]:
                if not isinstance(source, yaml.MappingNode):
                    self._problem(key_node, (*path, "<<"), "must be a mapping or a list of mappings")
                    continue
                self._count_values(1 + len(source.value), path)
                taken = {key.value for key, _ in entries if isinstance(key, yaml.ScalarNode)}
                for key, value in self._entries(source, path):
                    if not isinstance(key, yaml.ScalarNode) or key.value not in taken:
                        entries.append((key, value))
        return entries

    def _count_values(self, count: int, path: Path) -> None:
        self._values_left -= count
        if self._values_left < 0:
            raise ConfigRejected(
                [self.document.problem(path, f"more than {_MAX_VALUES} values after expanding aliases")]
            )

    def _count_text(self, node: yaml.Node, path: Path) -> None:
        self._bytes_left -= len(node.value.encode(errors="replace"))
        if self._bytes_left < 0:
            why = f"more than {_MAX_TEXT_BYTES} bytes of text after expanding aliases"
            raise ConfigRejected([self.document.problem(path, why)])

    def _scalar(self, node: yaml.Node, path: Path) -> object:
        if not node.value:
            self.document.blank.add(path)
        try:
            return self._constructor.construct_object(node)
        # PyYAML does not check a tagged value, so `!!bool x` and `!!timestamp x` fail with other errors.
        except yaml.YAMLError, ValueError, LookupError, AttributeError:
            self._problem(node, path, f"cannot be read as {node.tag.rpartition(':')[2]}")
            self.document.unread.add(path)
            return None

    def _problem(self, node: yaml.Node, path: Path, why: str) -> None:
        mark = node.start_mark
        self.document.problems.append(
            ConfigProblem(self.document.file, mark.line + 1, mark.column + 1, format_path(path), why)
        )
