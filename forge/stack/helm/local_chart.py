"""Read a chart directory as helm does: without what `.helmignore` excludes, and with its dependencies."""

import glob
import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import NamedTuple

import yaml

from forge.errors import OperationFailed
from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.stack.directories import list_files
from praxis_frozen import Frozen

_LOCAL = "file://"
_ESCAPE_OR_SET = re.compile(r"\\(?P<escaped>.)|\[(?P<negated>\^?)(?P<members>(?:\\.|[^\]\\])+)\]")


class Dependency(Frozen):
    """A dependency that a Helm chart lists in Chart.yaml.

    `locked` is its version in Chart.lock. `source` is the chart itself, for a `file://` dependency.
    """

    name: str
    version: str
    repository: str
    locked: str
    source: LocalChart | None


class LocalChart(Frozen):
    """A chart in a folder of the lab, which Forge reads to notice edits and to build its dependencies.

    Attributes:
        paths: The path of each of the chart's files, keyed by its name within the chart.
    """

    name: str
    version: str
    files: Files
    paths: Mapping[str, str]
    dependencies: tuple[Dependency, ...]

    def with_sources(self) -> Iterator[LocalChart]:
        """Yield the chart and its `file://` dependencies."""
        yield self
        for dependency in self.dependencies:
            yield from dependency.source.with_sources() if dependency.source else ()


class _Entry(NamedTuple):
    """An item of `dependencies` in Chart.yaml or Chart.lock."""

    name: str
    version: str
    repository: str


def read_chart(path: str, files: Files, parents: tuple[str, ...] = ()) -> LocalChart:
    """Read the chart in *path*, and its local dependencies. *parents* are the charts that led to it.

    Raises OperationFailed FG0732 for an unreadable file, or FG0766 for a dependency cycle.
    """
    directory = str(files.path(path).resolve())
    if directory in parents:
        raise OperationFailed(
            "FG0766",
            f"cannot build the dependencies of chart {path}",
            why="it depends on itself through file:// repositories",
            hint="remove one of the dependencies from its Chart.yaml",
        )
    paths = _chart_files(path, files)
    metadata = _merged(("Chart.yaml", "requirements.yaml"), paths, files)
    locks = _entries(_merged(("Chart.lock", "requirements.lock"), paths, files))
    anywhere = files.within(ANY_ROOT)  # a dependency may lie outside the lab's folder

    dependencies = []
    for entry in _entries(metadata):
        folder = posixpath.normpath(posixpath.join(path, entry.repository.removeprefix(_LOCAL)))
        source = None
        if entry.repository.startswith(_LOCAL) and anywhere.exists(f"{folder}/Chart.yaml"):
            source = read_chart(folder, anywhere, (*parents, directory))
        locked = _take_locked_version(entry, locks)
        dependencies.append(Dependency(entry.name, entry.version, entry.repository, locked, source))
    name = str(metadata.get("name", ""))
    version = str(metadata.get("version", ""))
    return LocalChart(name, version, files, paths, tuple(dependencies))


def _chart_files(path: str, files: Files) -> dict[str, str]:
    """Return the path of each file that helm would read, by its name within the chart."""
    prefix = posixpath.join(path, "")
    rules = ""
    if files.exists(f"{prefix}.helmignore"):
        rules = files.read(f"{prefix}.helmignore").decode("utf-8-sig", "replace")
    ignore = HelmIgnore(rules)

    def is_ignored(name: str) -> bool:
        as_file = ignore.excludes(name.removeprefix(prefix), is_folder=False)
        as_folder = ignore.excludes(name.removeprefix(prefix), is_folder=True)
        # Ask the disk whether it is a folder only when the answer matters.
        if as_file != as_folder and files.folder(name) is not None:
            return as_folder
        return as_file

    return {name.removeprefix(prefix): name for name in list_files(path, files, is_ignored)}


def _merged(names: Iterable[str], paths: Mapping[str, str], files: Files) -> dict[str, object]:
    """Merge the top-level fields of a chart's YAML files, such as Chart.yaml and requirements.yaml.

    Only strings and `dependencies` are kept. A missing file is skipped, and a later file wins.
    """
    fields: dict[str, object] = {}
    for name in names:
        if name in paths:
            fields.update(_mapping(files.read(paths[name])))
    return fields


def _take_locked_version(entry: _Entry, locks: list[_Entry]) -> str:
    """Remove a dependency's entry from *locks*, those of Chart.lock, and return its version or "".

    The entry is removed because a chart that is listed under several aliases has one entry for each.
    """
    for position, lock in enumerate(locks):
        if lock.name == entry.name and lock.repository == entry.repository:
            return locks.pop(position).version
    return ""


def _mapping(data: bytes) -> dict[str, object]:
    # A malformed file counts as empty here, because helm reports the error when the step runs.
    with suppress(yaml.YAMLError, RecursionError):
        document = yaml.load(data, yaml.BaseLoader)  # noqa: S506 - builds only strings, so 1.10 stays 1.10
        if isinstance(document, dict):
            return {k: v for k, v in document.items() if k == "dependencies" or isinstance(v, str)}
    return {}


def _entries(document: Mapping[str, object]) -> list[_Entry]:
    """Return the well-formed items of `dependencies` in a parsed Chart.yaml or Chart.lock.

    Malformed items are skipped, because helm reports them.
    """
    listed = document.get("dependencies")
    if not isinstance(listed, list):
        return []
    entries = []
    for item in listed:
        if isinstance(item, dict):
            values = [item.get(field, "") for field in _Entry._fields]
            if all(isinstance(value, str) for value in values):
                entries.append(_Entry(*values))
    return entries


class HelmIgnore:
    """The rules of a `.helmignore` file.

    Unlike in git, a pattern has no `**`, and `!pattern` excludes everything that it does not match.
    """

    def __init__(self, text: str) -> None:
        lines = (line.strip() for line in (*text.splitlines(), "templates/.?*"))
        self._rules = [line for line in lines if line and not line.startswith("#")]

    def excludes(self, path: str, *, is_folder: bool) -> bool:
        return any(
            _matches(rule.removeprefix("!"), path, is_folder=is_folder) != rule.startswith("!")
            for rule in self._rules
        )


def _matches(rule: str, path: str, *, is_folder: bool) -> bool:
    pattern = _from_go_glob(rule.removesuffix("/"))
    names = path.split("/") if "/" in pattern else [posixpath.basename(path)]
    globs = pattern.removeprefix("/").split("/")
    is_match = len(globs) == len(names) and all(map(fnmatchcase, names, globs, strict=False))
    return is_match and (is_folder or not rule.endswith("/"))


def _from_go_glob(pattern: str) -> str:
    """Translate a Go glob pattern from `.helmignore` into a pattern for Python's fnmatch.

    fnmatch negates a set with `!` instead of `^`, and has no backslash escapes.
    """

    def translate(part: re.Match[str]) -> str:
        if part["escaped"]:
            return glob.escape(part["escaped"])
        members = re.sub(r"\\(.)", r"\1", part["members"])
        if part["negated"]:
            return f"[!{members}]"
        # In Go, a leading `!` is an ordinary member. No file name has a NUL, so one can safely come first.
        return f"[\0{members}]" if members.startswith("!") else f"[{members}]"

    return _ESCAPE_OR_SET.sub(translate, pattern)
