"""Read key material, and create and remove its directories."""

import errno
import hashlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from forge.errors import OperationFailed

PUBLIC, PRIVATE = 0o644, 0o600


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


def missing_folders(path: Path) -> tuple[Path, ...]:
    """Return those of *path* and its parent directories that do not exist, outermost first."""
    missing = [folder for folder in (path, *path.parents) if not folder.exists()]
    return tuple(reversed(missing))


def make_folder(path: Path, mode: int = 0o755) -> None:
    """Create a directory and its missing parents, each with exactly *mode*. Raises OSError.

    Directories that already exist keep their mode.
    """
    for folder in missing_folders(path):
        folder.mkdir(exist_ok=True)
        folder.chmod(mode)
    if not path.is_dir():
        raise NotADirectoryError(errno.ENOTDIR, "there is a file where a folder should be", str(path))


def remove_empty(folders: Iterable[str | Path]) -> None:
    """Remove the directories that are empty, innermost first."""
    for folder in sorted(map(str, folders), key=len, reverse=True):
        with suppress(OSError):  # missing or not empty
            Path(folder).rmdir()


def unreadable_error(name: str) -> OperationFailed:
    return OperationFailed(
        "FG0774",
        f"{name} cannot be read",
        why="it is missing, or one of its files was modified",
        hint="run `praxis-forge up` to recreate it",
        changed=False,
    )
