"""List the files below a path, as the first step of finding edits. Inside a repository, git does the work."""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from enum import Enum, IntEnum, auto
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING

from forge.home import home_folder
from forge.host import git_files
from forge.plan.clusters.kubeconfig_links import is_link_target
from forge.plan.restarts.editor_files import is_editor_file
from forge.plan.restarts.source_files import BY_PRODUCTS, has_code_suffix, is_written_by_programs
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from pathspec import GitIgnoreSpec

_MARKERS = ("/pyvenv.cfg", "/CACHEDIR.TAG", "/PG_VERSION", "/ibdata1", "/WiredTiger")
"""The files that mark a folder as a virtual environment, a cache or a database."""


class GitStatus(IntEnum):
    """What git makes of a file. Baselines store the number."""

    UNTRACKED = 0
    TRACKED = 1
    IGNORED = 2


type Listing = dict[str, tuple[str, GitStatus]]
"""By absolute path, a file's git blob id, or "" if it was not read, and its status."""
type _IgnoreRules = Sequence[tuple[int, GitIgnoreSpec]]
"""The .gitignore files above a folder, each with the length of its own folder's path."""


class Scope(Enum):
    """Which files below a path count. Only the files of a project are read: a mount may hold secrets."""

    MOUNT = auto()  # all but an editor's swap files
    SOURCES = auto()  # nor untracked by-products, ignored folders, or ignored files that are no code
    PROJECT = auto()  # nor other repositories or, outside git, the home folder's hidden folders


def list_files(top: Path, scope: Scope, state_dir: Path) -> Listing:
    """Return the files at or below a path. It reads none, so only git's index supplies digests."""
    is_in_git = scope is not Scope.MOUNT and git_files.sees(top)
    listing: Listing = {}
    if not is_in_git or scope is Scope.SOURCES:
        listing = {path: ("", status) for path, status in walk(top, scope, state_dir) if status is not None}
    if is_in_git:
        for path, (digest, is_tracked) in git_files.files_below(top, BY_PRODUCTS).items():
            is_hidden = is_editor_file(path.rpartition("/")[2]) or path.startswith(f"{state_dir}/")
            if is_tracked or (scope is Scope.PROJECT and not is_hidden):
                listing[path] = digest if scope is Scope.PROJECT else "", GitStatus(is_tracked)
        for path in git_files.ignored_files(top, has_code_suffix):
            if not any(map(is_written_by_programs, Path(path).relative_to(top).parts)):
                listing[path] = "", GitStatus.IGNORED
        marked = tuple(path[: path.rindex("/") + 1] for path in listing if path.endswith(_MARKERS))
        for path in [path for path in listing if path.startswith(marked)]:
            if listing[path][1] is not GitStatus.TRACKED:
                del listing[path]
    for path in [path for path, (_, status) in listing.items() if status is not GitStatus.TRACKED]:
        if path != str(top) and _is_kubeconfig_link(path):
            del listing[path]
    return listing


def _is_kubeconfig_link(path: str) -> bool:
    """Return True for a link of spec.kubeconfigs. It leads into a state directory, which holds no edits."""
    try:
        return is_link_target(PurePosixPath(os.readlink(path)))  # noqa: PTH115 - it runs for each file
    except OSError:
        return False


def walk(top: Path, scope: Scope, state_dir: Path) -> Iterator[tuple[str, GitStatus | None]]:
    """Yield *top* and each path below it. A folder has no status, and no file counts as tracked."""
    if top.is_file():
        yield str(top), GitStatus.UNTRACKED
    # The user may list a build's output, such as dist/, which git ignores as a whole. Its files must count.
    is_in_git = scope is Scope.SOURCES and git_files.sees(top)
    skipped = {str(state_dir), *(git_files.ignored_paths(top) if is_in_git else ())} - {str(top)}
    is_left_out = is_editor_file if scope is Scope.MOUNT else is_written_by_programs
    rules_in: dict[str, _IgnoreRules] = {}
    home = home_folder()
    home = home.resolve() if home else None
    for folder, folders, files in os.walk(top):
        rules = rules_in.get(folder.rpartition("/")[0], ())
        if scope is not Scope.MOUNT and any(marker[1:] in files for marker in _MARKERS):
            folders.clear()
            continue
        if scope is not Scope.MOUNT and not is_in_git:
            rules = rules_in[folder] = (*rules, *_ignore_rules(folder)) if ".gitignore" in files else rules
        if scope is Scope.PROJECT and Path(folder) == home:  # ~/.ssh and ~/.cargo belong to no project
            folders[:] = [name for name in folders if not name.startswith(".")]
        folders[:] = [name for name in folders if not is_left_out(name) and f"{folder}/{name}" not in skipped]
        folders[:] = [name for name in folders if not _is_ignored(f"{folder}/{name}/", rules)]
        yield folder, None
        for path in (f"{folder}/{name}" for name in files if not is_left_out(name)):
            if path not in skipped and not _is_ignored(path, rules):
                yield path, GitStatus.UNTRACKED
            elif has_code_suffix(path) and not is_in_git and not _is_ignored(f"{folder}/any", rules):
                yield path, GitStatus.IGNORED


def _ignore_rules(folder: str) -> _IgnoreRules:
    with suppress(OSError, ValueError):
        lines = Path(folder, ".gitignore").read_text(encoding="utf-8-sig").splitlines()
        return [(len(folder) + 1, gitignore_spec(lines))]
    return []


def gitignore_spec(lines: Sequence[str]) -> GitIgnoreSpec:
    with IMPORT_LOCK:
        from pathspec import GitIgnoreSpec

    return GitIgnoreSpec.from_lines(lines)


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
