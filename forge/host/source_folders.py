"""Detect edits in the paths that a service lists under `restartOnChange`.

Programs write caches, logs and databases beside their sources. If those counted, each `up` would restart the
service. So they are left out, and so is everything that git ignores below a listed folder.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from forge.host import cache_files, git_files
from forge.plan.restarts.source_files import DATABASE_MARKERS, is_written_by_programs


class SourceFolders:
    """Finds the source files of a service that were edited since it started.

    A deleted file has no time of its own, so the names of the files are recorded when the service starts.
    """

    def __init__(self, state_dir: Path) -> None:
        self._state_dir = state_dir
        self._file = state_dir / "cache/source-listings.json"

    def edits(self, service: str, source: Path, started_at: float) -> list[Path]:
        """Return the files at or below a path that were written, added or deleted after a Unix time."""
        files = self._files(source)
        _, recorded = self._recorded(service, source)
        deleted = set(map(Path, recorded)).difference(files)
        candidates = [*files, *(path for path in deleted if not path.exists())]
        return sorted(path for path in candidates if changed_at(path) > started_at)

    def record(self, service: str, source: Path, started_at: float) -> None:
        """Record which files exist at or below *source*, so that deletions can be detected later.

        This happens once for each start of the service.
        """
        recorded_for, _ = self._recorded(service, source)
        if recorded_for != started_at:
            names = list(map(str, self._files(source)))
            cache_files.update(self._file, {f"{service} {source}": [started_at, names]})

    def _files(self, source: Path) -> list[Path]:
        return [path for path in source_paths(source, self._state_dir) if not path.is_dir()]

    def _recorded(self, service: str, source: Path) -> tuple[float, list[str]]:
        match cache_files.read(self._file).get(f"{service} {source}"):
            case [float(started_at), list(names)]:
                return started_at, names
            case _:
                return 0.0, []


def source_paths(source: Path, state_dir: Path) -> list[Path]:
    """List *source* and the source files and folders below it.

    Left out are the files that git ignores, the state directory, and the caches, logs and databases that
    programs write.
    """
    if not source.is_dir():
        return [source] if source.exists() else []
    ignored = git_files.ignored_paths(source)
    # The user may list a build's output, such as dist/, which git ignores as a whole. Its files must count.
    if source in ignored:
        ignored = set()
    ignored.add(state_dir)

    def without_by_products(folder: Path, names: Iterable[str]) -> list[str]:
        return [name for name in names if not is_written_by_programs(name) and folder / name not in ignored]

    found = []
    for top, folders, files in os.walk(source):
        folder = Path(top)
        if any(marker in files for marker in DATABASE_MARKERS):
            folders.clear()
            continue
        folders[:] = without_by_products(folder, folders)
        found += [folder, *(folder / name for name in without_by_products(folder, files))]
    return found


def changed_at(path: Path) -> float:
    """Return when a file last changed. For a deleted file, return when its nearest folder did."""
    for existing in (path, *path.parents):
        with suppress(OSError):
            return existing.stat().st_ctime  # `cp -p` and `mv` keep an old mtime
    return 0.0


def is_in_a_database(file: Path, top: Path) -> bool:
    """Return True if a file lies in a database's data directory, at or below the folder *top*."""
    for folder in file.parents:
        if not folder.is_relative_to(top):
            break
        # Unlike `Path.exists`, this does not raise for a folder that a container has closed to other users.
        if any(os.path.exists(folder / marker) for marker in DATABASE_MARKERS):  # noqa: PTH110
            return True
    return False
