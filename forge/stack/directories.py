"""List the files in a directory that a step names.

Listings are recursive and sorted by full path (`crds/a.yaml` before `deployment.yaml`). Hidden files and
kustomization files do not count as manifests.
"""

import posixpath
from collections.abc import Callable, Iterator

from forge.errors import OperationFailed
from forge.plan.interfaces.files import Files
from forge.plan.restarts.editor_files import is_editor_file
from forge.stack.manifests import is_manifest

MAX_FILES = 20_000
MAX_DEPTH = 16
"""Maximum directory nesting, which also stops symlink loops."""


def list_manifests(path: str, files: Files) -> tuple[str, ...]:
    """Return the file itself or a directory's manifests. Raises OperationFailed FG0734 if it has none."""
    if files.folder(path) is None:
        return (path,)
    found = tuple(name for name in list_files(path, files) if is_manifest(name))
    if not found:
        raise OperationFailed(
            "FG0734",
            f"there is no manifest in {path!r}",
            why="none of its files ends with .yaml, .yml or .json",
            hint="check the path of the step",
            changed=False,
        )
    return found


def list_files(path: str, files: Files, skip: Callable[[str], bool] = lambda _: False) -> tuple[str, ...]:
    """Return *path* itself if it is a file, and otherwise the sorted files below that directory.

    Hidden editor files and the paths that *skip* accepts are left out. Raises OperationFailed FG0732 if there
    are too many files, or they are nested too deeply.
    """
    found = tuple(sorted(_walk(path, files, skip, 0)))
    if len(found) > MAX_FILES:
        raise _too_large(path, f"it has more than {MAX_FILES:,} files")
    return found


def _walk(path: str, files: Files, skip: Callable[[str], bool], depth: int) -> Iterator[str]:
    names = files.folder(path)
    if names is None:
        yield path
        return
    if depth > MAX_DEPTH:
        raise _too_large(path, f"it is nested more than {MAX_DEPTH} directories deep")
    for name in names:
        # Only hidden editor files are left out. Helm would render one that is not hidden, so that file is a
        # real input of the step.
        if name.startswith(".") and is_editor_file(name):
            continue
        child = posixpath.join(path, name)
        yield from () if skip(child) else _walk(child, files, skip, depth + 1)


def _too_large(path: str, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0732", f"cannot read {path!r}", why=why, hint="use a smaller directory", changed=False
    )
