"""Find the file, line and column of a field of forge.yaml, and build errors that point to it.

A field is given as a field path: its camelCase keys and list indices in the validated model, such as
`("spec", "services", 0)`. The indices differ from those in the file if validation removed invalid entries.
"""

import posixpath
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from forge.errors import Place
from forge.spec.compose.project import ProjectIdentity
from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, Span, at, child, dotted
from forge.spec.parser.text import lines_of
from forge.spec.problems import Problem, Severity
from forge.spec.redaction.excerpts import ExcerptMasker


@dataclass(frozen=True, slots=True, repr=False)
class Document:
    """One parsed file of a lab: forge.yaml, a file that it includes, or a `kindConfig` file.

    A Compose project or Procfile is translated into a YAML tree of the same form. Only a Compose project has
    `warnings` and a `project`.
    """

    text: str
    root: MapNode
    warnings: tuple[Problem, ...] = ()
    variables: Mapping[str, str] = field(default_factory=dict)
    project: ProjectIdentity | None = None


def file_name(main: str, included: str) -> str:
    """Return an included file's path for messages, relative or absolute as the main file's is."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(main), included)) if included else main


@dataclass(slots=True)
class Source:
    """A parsed configuration, which finds where each field is written and builds errors that point there.

    Attributes:
        hides: The paths of further values to mask in error excerpts, such as those under unknown keys.
        removed: By the path of a list, the sorted indices of the invalid entries that were dropped from the
            model.
        damaged: The paths of everything that validation dropped as invalid, except unknown keys.
        documents: The files that `root` was expanded from, by `Span.file`.
    """

    file: str
    text: str = field(repr=False)
    root: Node = field(repr=False)
    hides: frozenset[Path] = frozenset()
    removed: Mapping[Path, tuple[int, ...]] = field(default_factory=dict)
    damaged: frozenset[Path] = frozenset()
    documents: Mapping[str, Document] = field(default_factory=dict, repr=False)
    _maskers: dict[str, ExcerptMasker] = field(default_factory=dict, init=False, repr=False)

    def problem(
        self,
        code: str,
        message: str,
        path: Path,
        *,
        help: str = "",  # noqa: A002 - matches Problem.help
        on_key: bool = False,
        severity: Severity = Severity.ERROR,
    ) -> Problem:
        """Build an error or warning that points at a field's value, or with *on_key* at its key.

        *path* holds the field's keys and list indices in the validated model.
        """
        found = self.original(path)
        return self.raw_problem(code, message, found, help=help, on_key=on_key, severity=severity)

    def raw_problem(
        self,
        code: str,
        message: str,
        path: Path,
        *,
        help: str = "",  # noqa: A002 - matches Problem.help
        on_key: bool = False,
        severity: Severity = Severity.ERROR,
    ) -> Problem:
        """Build a problem at a path whose list indices are those of the YAML file.

        `problem` takes indices of the validated model instead, from which invalid entries have been dropped.
        """
        span = self.span(path, on_key=on_key)
        return self.problem_at(code, message, span, dotted(path), help=help, severity=severity)

    def problem_at(
        self,
        code: str,
        message: str,
        span: Span,
        path: str = "",
        *,
        help: str = "",  # noqa: A002 - matches Problem.help
        severity: Severity = Severity.ERROR,
    ) -> Problem:
        """Build a problem that points at a source span."""
        place = Place(file_name(self.file, span.file), span.line, span.column)
        if span.is_compose:  # Forge does not know which parts of that line are secret
            return Problem(code, severity, message, place, help=help)
        if span.file not in self._maskers:
            document = self.documents.get(span.file)
            text, written = (document.text, document.root) if document else (self.text, None)
            self._maskers[span.file] = ExcerptMasker(lines_of(text), self.root, self.hides, written)
        return Problem(code, severity, message, place, path, help, self._maskers[span.file].excerpt(span))

    def warning(self, code: str, message: str, path: Path, *, help: str = "") -> Problem:  # noqa: A002 - as above
        return self.problem(code, message, path, help=help, severity=Severity.WARNING)

    def span(self, path: Path, *, on_key: bool = False) -> Span:
        """Return the span of a path in the YAML tree, or of its nearest existing ancestor."""
        node, above = self.root, self.root
        for depth, step in enumerate(path):
            inner = child(node, step)
            if inner is None:
                return _opening(node, above, path[:depth])
            above, node = node, inner
        if on_key and path and isinstance(above, MapNode):
            return above.keys.get(str(path[-1]), node.span)
        return _opening(node, above, path)

    def place(self, path: Path) -> Place:
        """Return the file, line and column of the field at *path* in the validated model."""
        span = self.span(self.original(path))
        return Place(file_name(self.file, span.file), span.line, span.column)

    def is_from_compose(self, path: Path) -> bool:
        return self.span(self.original(path)).is_compose

    def line(self, path: Path) -> str:
        """Return where the field at *path* is written in forge.yaml, as text such as `line 7`.

        If the lab has several files, the text includes the file, as in `line 7 of db.yaml`.
        """
        span = self.span(self.original(path))
        file = span.file or posixpath.basename(self.file)
        return f"line {span.line} of {file}" if len(self.documents) > 1 else f"line {span.line}"

    def original(self, path: Path) -> Path:
        """Return a field's path in the file, whose lists still have the entries that validation removed."""
        done: Path = ()
        for step in path:
            index = step
            if isinstance(index, int):
                for gone in self.removed.get(done, ()):
                    index += gone <= index
            done = (*done, index)
        return done

    def names(self, path: Path) -> frozenset[str]:
        """Return the names declared at *path*: a mapping's keys, or the `name` of each entry of a list.

        Entries that validation dropped are included, so that a reference to one is not reported as a second
        error.
        """
        node = at(self.root, path)
        if isinstance(node, MapNode):
            return frozenset(node.entries)
        items: Iterable[Node] = node.items if isinstance(node, ListNode) else ()
        found = (child(item, "name") for item in items)
        return frozenset(n.value for n in found if isinstance(n, ScalarNode) and isinstance(n.value, str))

    def is_damaged(self, *paths: Path) -> bool:
        """Whether validation dropped an invalid value at or below any of these paths in the model.

        Unknown keys do not count.
        """
        whole = [self.original(path) for path in paths]
        return any(gone[: len(path)] == path for gone in self.damaged for path in whole)


def _opening(node: Node, above: Node, path: Path) -> Span:
    """Return the source span that an error about *node* underlines.

    That is the whole of a scalar. For a list, a mapping or an empty scalar, it is the node's key in its
    parent *above*, or else its own first key or first character.
    """
    if isinstance(node, ScalarNode) and node.span.column != node.span.end_column:  # an empty one has no width
        return node.span
    if isinstance(above, MapNode) and path and str(path[-1]) in above.keys:
        return above.keys[str(path[-1])]
    if isinstance(node, MapNode) and node.keys:
        return next(iter(node.keys.values()))
    return replace(node.span, end_line=node.span.line, end_column=node.span.column + 1)
