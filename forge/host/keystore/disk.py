"""Atomic replacement of files, and of sets of files through a `..data` symbolic link."""

from __future__ import annotations

import errno
import hashlib
import os
import shutil
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from forge.errors import OperationFailed

PUBLIC, PRIVATE = 0o644, 0o600
_DATA: Final = "..data"
_VERSION_PREFIX: Final = "..forge-"
"""Prefix of the version directories and temporary links that `publish` creates."""


def read(path: Path) -> bytes | None:
    """Return the file's bytes, or None if it is unreadable."""
    try:
        return path.read_bytes()
    except OSError:
        return None


def sha256(path: Path) -> str | None:
    """Return the file's hex digest, or None if it is unreadable."""
    data = read(path)
    return None if data is None else hashlib.sha256(data).hexdigest()


def cannot_write(path: Path, error: OSError) -> OperationFailed:
    return OperationFailed(
        "FG0770",
        f"cannot write {path}",
        why=error.strerror or str(error),
        hint="free disk space or fix the permissions, then run the command again",
    )


def write(path: Path, data: bytes, mode: int) -> None:
    """Replace a file atomically, with exactly this mode. Raises OSError."""
    temporary = _temporary(path)
    temporary.unlink(missing_ok=True)  # left by a killed run
    try:
        _write_new(temporary, data, mode)
        temporary.replace(path)
        _sync(path.parent)
    except OSError:
        with suppress(OSError):
            temporary.unlink(missing_ok=True)
        raise


def remove(path: Path) -> None:
    """Delete a file and any temporary file from an interrupted write. Raises OSError."""
    for file in (_temporary(path), path):
        file.unlink(missing_ok=True)


def _temporary(path: Path) -> Path:
    return path.with_name(f".{path.name}.tmp")


def missing_folders(path: Path) -> tuple[Path, ...]:
    """Return the directories on *path* that do not exist, outermost first."""
    missing = [folder for folder in (path, *path.parents) if not folder.exists()]
    return tuple(reversed(missing))


def make_folder(path: Path, mode: int = 0o755) -> None:
    """Create a directory and its parents, each with exactly this mode. Raises OSError."""
    for folder in missing_folders(path):
        folder.mkdir(exist_ok=True)
        folder.chmod(mode)
    if not path.is_dir():
        raise NotADirectoryError(errno.ENOTDIR, "there is a file where a folder should be", str(path))


def publish(folder: Path, files: Mapping[str, tuple[bytes, int]]) -> None:
    """Switch a directory atomically to *files* (name -> content and mode), creating it if needed.

    There is no fsync, which would slow the first `up`: hashes reveal damage from a power cut, and the files
    are rewritten. Raises OSError, leaving the previous version in place.
    """
    make_folder(folder)
    version = folder / f"{_VERSION_PREFIX}{os.urandom(4).hex()}"
    version.mkdir()
    version.chmod(0o755)
    for name, (data, mode) in files.items():
        _write_new(version / name, data, mode, sync=False)
    _replace_link(folder / _DATA, version.name)
    for name in files:
        _replace_link(folder / name, f"{_DATA}/{name}")
    for old in folder.glob(f"{_VERSION_PREFIX}*"):
        if old.name != version.name:
            _delete(old)


def current_version(folder: Path) -> Path:
    """Resolve the current version directory, for a consistent read of several files. Raises OSError."""
    return (folder / _DATA).resolve(strict=True)


def unpublish(folder: Path, names: Iterable[str]) -> None:
    """Remove the links and versions that `publish` created. A regular file that replaced a link stays."""
    for name in names:
        link = folder / name
        if link.is_symlink() and link.readlink() == Path(_DATA, name):
            link.unlink(missing_ok=True)
    data = folder / _DATA
    if data.is_symlink() and data.readlink().name.startswith(_VERSION_PREFIX):
        data.unlink(missing_ok=True)
    for old in folder.glob(f"{_VERSION_PREFIX}*"):
        _delete(old)


def remove_empty(folders: Iterable[str | Path]) -> None:
    """Remove the directories that are empty, innermost first."""
    for folder in sorted(map(str, folders), key=len, reverse=True):
        with suppress(OSError):  # missing or not empty
            Path(folder).rmdir()


def _replace_link(link: Path, target: str) -> None:
    """Atomically replace *link* with a symbolic link to *target*."""
    if link.is_symlink() and str(link.readlink()) == target:
        return
    temporary = link.with_name(f"{_VERSION_PREFIX}{os.urandom(4).hex()}.link")
    temporary.symlink_to(target)
    temporary.replace(link)


def _delete(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path, ignore_errors=True)
    else:
        path.unlink(missing_ok=True)


def _write_new(path: Path, data: bytes, mode: int, *, sync: bool = True) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, mode)
    with os.fdopen(descriptor, "wb") as file:
        os.fchmod(descriptor, mode)
        file.write(data)
        file.flush()
        if sync:
            os.fsync(descriptor)


def _sync(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
