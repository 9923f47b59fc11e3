"""Atomic writes of a single file, and of a directory's whole set of files.

A concurrent reader, or a program that starts after a crash, sees either the old content or the new content.
"""

import fcntl
import os
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath
from typing import Final

DATA: Final = "..data"
_VERSION_PREFIX: Final = "..forge-"
"""Prefix of the version directories and temporary links that `publish` creates."""


def write(path: Path, data: bytes, mode: int = 0o600, *, sync: bool = True) -> None:
    """Replace a file atomically with *data*, and give it exactly *mode*, whatever the umask.

    Raises OSError; the file then has its old content, unless only the final fsync of its folder failed. Turn
    off *sync* (fsync) only for a file that is worthless after a power cut.
    """
    temporary = _temporary(path)
    with _opened(path.parent) as folder:
        # All writers of a file use the same temporary name, and take turns under this lock. If one is killed,
        # the next write removes its temporary file, which may hold a secret. NFS cannot lock a directory, so
        # a failure to lock is ignored.
        with suppress(OSError):
            fcntl.flock(folder, fcntl.LOCK_EX)
        try:
            temporary.unlink(missing_ok=True)
            _create(temporary, data, mode, sync=sync)
            temporary.replace(path)
        except OSError:
            with suppress(OSError):
                temporary.unlink()
            raise
        if sync:
            os.fsync(folder)


def remove(path: Path) -> None:
    """Delete a file, and any temporary file that an interrupted `write` left. Raises OSError."""
    with suppress(OSError):
        _temporary(path).unlink()
    path.unlink(missing_ok=True)


def sync_folder(path: Path) -> None:
    """Flush a directory with fsync, so that its entries survive a power cut. Raises OSError."""
    with _opened(path) as folder:
        os.fsync(folder)


def publish(folder: Path, files: Mapping[str, tuple[bytes, int]]) -> None:
    """Replace the files in *folder* atomically, as the kubelet updates a Secret volume.

    *files* maps each relative path to its content and mode. Each name in the folder is a symlink through
    `..data`, which one rename points at the new version. There is no fsync: callers compare the content and
    publish it again. Raises OSError. A failure before that rename leaves the previous version in place.
    """
    version = folder / f"{_VERSION_PREFIX}{os.urandom(4).hex()}"
    version.mkdir()
    version.chmod(0o755)
    for name, (data, mode) in files.items():
        (version / name).parent.mkdir(parents=True, exist_ok=True)
        _create(version / name, data, mode, sync=False)
    _replace_link(folder / DATA, version.name)
    for name in {PurePosixPath(name).parts[0] for name in files}:
        _replace_link(folder / name, f"{DATA}/{name}")
    _delete_versions(folder, keep=version)


def current_version(folder: Path) -> Path:
    """Return the directory that holds the files which `publish` last wrote to *folder*.

    Several files read from there all belong to the same version. Raises OSError.
    """
    return (folder / DATA).resolve(strict=True)


def unpublish(folder: Path, names: Iterable[str]) -> None:
    """Remove the links and versions that `publish` created. A regular file that replaced a link stays."""
    for name in names:
        link = folder / name
        if link.is_symlink() and link.readlink() == Path(DATA, name):
            link.unlink(missing_ok=True)
    data = folder / DATA
    if data.is_symlink() and data.readlink().name.startswith(_VERSION_PREFIX):
        data.unlink(missing_ok=True)
    _delete_versions(folder)


def _temporary(path: Path) -> Path:
    return path.with_name(f".{path.name}.tmp")


@contextmanager
def _opened(folder: Path) -> Iterator[int]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _create(path: Path, data: bytes, mode: int, *, sync: bool) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, mode)
    with os.fdopen(descriptor, "wb") as file:
        os.fchmod(descriptor, mode)
        file.write(data)
        file.flush()
        if sync:
            os.fsync(descriptor)


def _replace_link(link: Path, target: str) -> None:
    if link.is_symlink() and str(link.readlink()) == target:
        return
    temporary = link.with_name(f"{_VERSION_PREFIX}{os.urandom(4).hex()}.link")
    temporary.symlink_to(target)
    temporary.replace(link)


def _delete_versions(folder: Path, keep: Path | None = None) -> None:
    for old in folder.glob(f"{_VERSION_PREFIX}*"):
        if old.is_symlink() or not old.is_dir():
            old.unlink(missing_ok=True)
        elif old != keep:
            shutil.rmtree(old, ignore_errors=True)
