"""List the files below a path, as the first step of finding edits. Inside a repository, git does the work."""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING

from forge.host import git_files
from forge.plan.restarts.editor_files import is_editor_file
from forge.plan.restarts.source_files import (
    BY_PRODUCTS,
    DATABASE_MARKERS,
    is_worth_reading,
    is_written_by_programs,
)
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from pathspec import GitIgnoreSpec

_NOT_THE_PROJECTS = frozenset({"pyvenv.cfg", "CACHEDIR.TAG", *DATABASE_MARKERS})
"""The files that mark a folder as a virtual environment, a cache or a database."""
_MAX_READS = 2000
"""The most files that one listing reads. Any other file that git has no digest for is judged by its time."""

type Listing = dict[str, tuple[str, bool]]
"""By absolute path, a file's git blob id, or "" if it was not read, and whether git tracks the file."""
type _IgnoreRules = Sequence[tuple[int, GitIgnoreSpec]]
"""The .gitignore files above a folder, each with the length of its own folder's path."""


class Scope(Enum):
    """Which files below a path count. Only the files of a project are read: a mount may hold secrets."""

    MOUNT = auto()  # all but an editor's swap files
    SOURCES = auto()  # nor caches, logs, databases, or what git ignores
    PROJECT = auto()  # nor, outside git, hidden folders and virtual environments


def list_files(top: Path, scope: Scope, state_dir: Path) -> Listing:
    """Return the files at or below a path."""
    is_in_git = scope is Scope.PROJECT and git_files.sees(top)
    if is_in_git:
        listing = git_files.files_below(top, BY_PRODUCTS)
    else:
        listing = {path: ("", False) for path, is_folder in walk(top, scope, state_dir) if not is_folder}
    if scope is not Scope.PROJECT:
        return listing
    reads = 0
    for path, (digest, is_tracked) in listing.items():
        if not digest and (is_tracked or is_worth_reading(path)):
            listing[path] = git_files.blob_id(Path(path)), is_tracked
            reads += 1
            if reads == _MAX_READS:
                break
    return listing


def walk(top: Path, scope: Scope, state_dir: Path) -> Iterator[tuple[str, bool]]:
    """Yield *top* and each path below it, with whether that is a folder."""
    if top.is_file():
        yield str(top), False
    skipped = git_files.ignored_paths(top) if scope is Scope.SOURCES and top.is_dir() else set()
    # The user may list a build's output, such as dist/, which git ignores as a whole. Its files must count.
    if str(top) in skipped:
        skipped.clear()
    skipped.add(str(state_dir))
    is_left_out = is_editor_file if scope is Scope.MOUNT else is_written_by_programs
    markers = {Scope.MOUNT: (), Scope.SOURCES: DATABASE_MARKERS, Scope.PROJECT: _NOT_THE_PROJECTS}[scope]
    rules_in: dict[str, _IgnoreRules] = {}
    for folder, folders, files in os.walk(top):
        if any(marker in files for marker in markers):
            folders.clear()
            continue
        rules = rules_in.get(folder.rpartition("/")[0], ())
        if scope is Scope.PROJECT:
            folders[:] = [name for name in folders if not name.startswith(".")]
            rules = rules_in[folder] = (*rules, *_ignore_rules(folder)) if ".gitignore" in files else rules
        folders[:] = [name for name in folders if not is_left_out(name) and f"{folder}/{name}" not in skipped]
        folders[:] = [name for name in folders if not _is_ignored(f"{folder}/{name}/", rules)]
        yield folder, True
        for name in files:
            path = f"{folder}/{name}"
            if not is_left_out(name) and path not in skipped and not _is_ignored(path, rules):
                yield path, False


def _ignore_rules(folder: str) -> _IgnoreRules:
    with IMPORT_LOCK:
        from pathspec import GitIgnoreSpec

    with suppress(OSError, ValueError):
        lines = Path(folder, ".gitignore").read_text(encoding="utf-8-sig").splitlines()
        return [(len(folder) + 1, GitIgnoreSpec.from_lines(lines))]
    return []


def _is_ignored(path: str, rules: _IgnoreRules) -> bool:
    for start, spec in reversed(rules):  # the nearest file with a matching line decides
        is_ignored = spec.check_file(path[start:]).include
        if is_ignored is not None:
            return is_ignored
    return False


def changed_at(path: str | Path) -> float:
    """Return when a file last changed. For a deleted file, return when its nearest folder did."""
    with suppress(OSError):
        return os.stat(path).st_ctime  # noqa: PTH116 - `cp -p` and `mv` keep an old mtime
    parent = PurePosixPath(path).parent
    return changed_at(str(parent)) if parent.name else 0.0


def is_in_a_database(file: Path, top: Path) -> bool:
    """Return True if a file lies in a database's data directory, at or below the folder *top*."""
    for folder in file.parents:
        if not folder.is_relative_to(top):
            break
        # Unlike `Path.exists`, this does not raise for a folder that a container has closed to other users.
        if any(os.path.exists(folder / marker) for marker in DATABASE_MARKERS):  # noqa: PTH110
            return True
    return False
