"""Pass the files that an embedded service wrote outside its mounts on to the process that replaces it.

This runtime knows no VOLUME, so those files may be a database. The supervisor deletes a process's directory
when it removes the process, and when a new one cannot start. So hard links to the files wait beside that
directory until the successor has started.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from forge.errors import OperationFailed
from forge.host.embedded.mounted_files import save_mounted_files

_ROOT = "root"
_SAVED = "root.saved"


def save(service: Path) -> None:
    """Save the files of the stopped service whose directory is *service*. Raises OperationFailed FG0507."""
    root = service / _ROOT
    if not root.is_dir():
        return
    save_mounted_files(service)

    def mounts(folder: str, names: list[str]) -> list[str]:
        return [name for name in names if _is_mount(Path(folder, name), root)]

    unfinished = service / f"{_SAVED}.tmp"
    with _reporting(service):
        shutil.rmtree(unfinished, ignore_errors=True)
        shutil.copytree(root, unfinished, symlinks=True, ignore=mounts, copy_function=os.link)
        shutil.rmtree(service / _SAVED, ignore_errors=True)
        unfinished.rename(service / _SAVED)


@contextmanager
def restored(service: Path) -> Iterator[None]:
    """Put any saved files back for the block that creates the service. They stay saved if it fails."""
    saved = service / _SAVED
    if not saved.is_dir():
        yield
        return
    with _reporting(service):
        shutil.rmtree(service / _ROOT, ignore_errors=True)
        shutil.copytree(saved, service / _ROOT, symlinks=True, copy_function=os.link)
    yield
    discard(service)


def discard(service: Path) -> None:
    shutil.rmtree(service / _SAVED, ignore_errors=True)
    with suppress(OSError):
        service.rmdir()


def _is_mount(path: Path, root: Path) -> bool:
    """Whether *path* emulates a mount: it is a link to an absolute path outside the service's directory."""
    return path.is_symlink() and path.readlink().is_absolute() and not path.readlink().is_relative_to(root)


@contextmanager
def _reporting(service: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise OperationFailed(
            "FG0507",
            f"cannot keep the files of {service.name!r}",
            why=str(error),
            hint=f"to start without them, run `praxis-forge up --replace service/{service.name}`",
        ) from error
