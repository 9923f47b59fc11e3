"""Decide which of the files that a service wrote outside its mounts count as data. No I/O."""

from collections.abc import Collection, Iterable
from pathlib import PurePosixPath

_TEMPORARY = ("/tmp", "/var/tmp")  # noqa: S108
_OF_THE_SYSTEM = ("/run", "/var/run", "/var/lock", "/var/cache", "/var/log", "/dev")
_SCRATCH = (*_TEMPORARY, *_OF_THE_SYSTEM)
_SCRATCH_NAMES = frozenset({"__pycache__", ".cache"})
_SCRATCH_SUFFIXES = (".pid", ".lock", ".sock", ".log", ".pyc")


def is_scratch(path: str) -> bool:
    """Whether a path in a container lies in a folder for temporary files, such as /tmp, /run or /var/log."""
    return any(map(PurePosixPath(path).is_relative_to, _SCRATCH))


def with_data(
    changed: Iterable[str], mounts: Collection[str] = (), *, with_temporary: bool = False
) -> list[str]:
    """Return the files among *changed* that may hold data, leaving out scratch files and mounts.

    Args:
        changed: The paths that a service wrote. They may include directories and mount points.
        with_temporary: If true, include files in /tmp and /var/tmp, where some servers keep their state by
            default.
    """
    paths = set(map(PurePosixPath, changed))
    directories: set[PurePosixPath] = set()
    for path in (*paths, *map(PurePosixPath, (*mounts, "/etc/hosts"))):  # an engine mounts the latter
        directories.update(path.parents)
    ignored = {PurePosixPath(root) for root in (*(_OF_THE_SYSTEM if with_temporary else _SCRATCH), *mounts)}
    directories.update(map(PurePosixPath, _TEMPORARY))
    found = []
    for path in sorted(paths - directories):
        has_scratch_name = path.name.endswith(_SCRATCH_SUFFIXES) or not _SCRATCH_NAMES.isdisjoint(path.parts)
        if not has_scratch_name and ignored.isdisjoint((path, *path.parents)):
            found.append(str(path))
    return found
