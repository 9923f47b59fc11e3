"""Decide which of the files that a service wrote outside its mounts count as data. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from pathlib import PurePosixPath

_SCRATCH = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/lock", "/var/cache", "/var/log", "/dev")  # noqa: S108
_SCRATCH_NAMES = frozenset({"__pycache__", ".cache"})
_SCRATCH_SUFFIXES = (".pid", ".lock", ".sock", ".log", ".pyc")


def with_data(changed: Iterable[str], mounts: Collection[str] = ()) -> list[str]:
    """Return the paths that may hold data. *changed* also lists their directories, and mount points."""
    paths = set(map(PurePosixPath, changed))
    directories: set[PurePosixPath] = set()
    for path in (*paths, *map(PurePosixPath, (*mounts, "/etc/hosts"))):  # an engine mounts the latter
        directories.update(path.parents)
    ignored = {PurePosixPath(root) for root in (*_SCRATCH, *mounts)}
    found = []
    for path in sorted(paths - directories):
        is_scratch = path.name.endswith(_SCRATCH_SUFFIXES) or not _SCRATCH_NAMES.isdisjoint(path.parts)
        if not is_scratch and ignored.isdisjoint((path, *path.parents)):
            found.append(str(path))
    return found
