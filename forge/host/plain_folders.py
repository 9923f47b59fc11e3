"""List the files of a project's folder without asking git."""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from pathspec import GitIgnoreSpec

from forge.plan.restarts.source_files import DATABASE_MARKERS, is_written_by_programs

_NOT_THE_PROJECTS = frozenset({"pyvenv.cfg", "CACHEDIR.TAG", *DATABASE_MARKERS})
"""The files that mark a folder as a virtual environment, a cache or a database."""


def project_files(top: Path, *, obeys_gitignore: bool) -> Iterator[Path]:
    """Yield the files at or below a path, without hidden folders, packages, caches and databases."""
    if top.is_file():
        yield top
    rules: dict[Path, list[tuple[Path, GitIgnoreSpec]]] = {}
    for parent, folders, files in os.walk(top):
        folder = Path(parent)
        if _NOT_THE_PROJECTS.intersection(files):
            folders.clear()
            continue
        rules[folder] = active = list(rules.get(folder.parent, ()))
        if obeys_gitignore and ".gitignore" in files:
            with suppress(OSError, ValueError):
                lines = (folder / ".gitignore").read_text(encoding="utf-8-sig").splitlines()
                active.append((folder, GitIgnoreSpec.from_lines(lines)))
        visible = (name for name in folders if not name.startswith("."))
        folders[:] = [name for name in visible if _is_kept(folder / name, "/", active)]
        yield from (folder / name for name in files if _is_kept(folder / name, "", active))


def _is_kept(path: Path, ending: str, rules: Sequence[tuple[Path, GitIgnoreSpec]]) -> bool:
    if is_written_by_programs(path.name):
        return False
    for folder, spec in reversed(rules):  # the nearest file with a matching line decides
        is_ignored = spec.check_file(f"{path.relative_to(folder)}{ending}").include
        if is_ignored is not None:
            return not is_ignored
    return True
