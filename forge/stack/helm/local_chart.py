"""Read a chart directory as helm does: without what `.helmignore` excludes, and with its dependencies."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase

import yaml

from forge.errors import OperationFailed
from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.stack.directories import list_files

_LOCAL = "file://"


@dataclass(frozen=True, slots=True)
class Dependency:
    """An entry of Chart.yaml. locked: its version in Chart.lock. source: its chart, if local."""

    name: str
    version: str
    repository: str
    locked: str
    source: LocalChart | None


@dataclass(frozen=True, slots=True)
class LocalChart:
    """A chart in a folder of the lab, which Forge reads to notice edits and to build its dependencies.

    paths: the path of each file, by its name within the chart.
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


def read_chart(path: str, files: Files, parents: tuple[str, ...] = ()) -> LocalChart:
    """Raises OperationFailed FG0732 for an unreadable file, or FG0766 for a dependency cycle."""
    if (directory := str(files.path(path).resolve())) in parents:
        raise OperationFailed(
            "FG0766",
            f"cannot build the dependencies of chart {path}",
            why="it depends on itself through file:// repositories",
            hint="remove one of the dependencies from its Chart.yaml",
        )
    ignore_file, prefix = posixpath.join(path, ".helmignore"), posixpath.join(path, "")
    ignore = HelmIgnore(
        files.read(ignore_file).decode("utf-8-sig", "replace") if files.exists(ignore_file) else ""
    )

    def is_ignored(name: str) -> bool:
        as_file, as_folder = (ignore.excludes(name.removeprefix(prefix), is_folder=x) for x in (False, True))
        return as_file if as_file == as_folder or files.folder(name) is None else as_folder

    paths = {name.removeprefix(prefix): name for name in list_files(path, files, is_ignored)}

    def document(*names: str) -> dict[str, object]:
        return {k: v for name in names if name in paths for k, v in _mapping(files.read(paths[name])).items()}

    metadata, wide = document("Chart.yaml", "requirements.yaml"), files.within(ANY_ROOT)
    locks, dependencies = _entries(document("Chart.lock", "requirements.lock")), []
    for name, version, repository in _entries(metadata):
        source = posixpath.normpath(posixpath.join(path, repository.removeprefix(_LOCAL)))
        is_local = repository.startswith(_LOCAL) and wide.exists(f"{source}/Chart.yaml")
        chart = read_chart(source, wide, (*parents, directory)) if is_local else None
        lock = next((lock for lock in locks if (lock[0], lock[2]) == (name, repository)), None)
        locks = [other for other in locks if other is not lock]  # an alias has an entry of its own
        dependencies.append(Dependency(name, version, repository, lock[1] if lock else "", chart))
    name, version = (str(metadata.get(key, "")) for key in ("name", "version"))
    return LocalChart(name, version, files, paths, tuple(dependencies))


def _mapping(data: bytes) -> dict[str, object]:
    with suppress(yaml.YAMLError, RecursionError):  # helm reports it
        document = yaml.load(data, yaml.BaseLoader)  # noqa: S506 - builds only strings, so 1.10 stays 1.10
        if isinstance(document, dict):
            return {k: v for k, v in document.items() if k == "dependencies" or isinstance(v, str)}
    return {}


def _entries(document: Mapping[str, object]) -> list[tuple[str, ...]]:
    listed = document.get("dependencies")
    entries = (entry for entry in listed if isinstance(entry, dict)) if isinstance(listed, list) else ()
    rows = (tuple(entry.get(key, "") for key in ("name", "version", "repository")) for entry in entries)
    return [row for row in rows if all(isinstance(value, str) for value in row)]


class HelmIgnore:
    """Unlike in git, a pattern has no `**`, and `!pattern` excludes everything that it does not match."""

    def __init__(self, text: str) -> None:
        lines = (line.strip() for line in (*text.splitlines(), "templates/.?*"))
        self._rules = [line for line in lines if line and not line.startswith("#")]

    def excludes(self, path: str, *, is_folder: bool) -> bool:
        return any(
            _matches(rule.removeprefix("!"), path, is_folder=is_folder) != rule.startswith("!")
            for rule in self._rules
        )


def _matches(rule: str, path: str, *, is_folder: bool) -> bool:
    pattern = re.sub(r"\\(.)", r"[\1]", rule.removesuffix("/").replace("[^", "[!"))
    names = path.split("/") if "/" in pattern else [posixpath.basename(path)]
    globs = pattern.removeprefix("/").split("/")
    is_match = len(globs) == len(names) and all(map(fnmatchcase, names, globs))
    return is_match and (is_folder or not rule.endswith("/"))
