"""Update a volume's files atomically, like the kubelet's AtomicWriter.

Files live in a timestamped directory behind the `..data` symlink, and each visible name links through it. One
rename swaps the symlink, so a watcher sees one event per update.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping
from pathlib import Path, PurePosixPath

from forge.embedded.node.runtime.volumes import VolumeFile

_LINK = "..data"


def project(volume: Path, files: Mapping[str, VolumeFile], stamp: str) -> bool:
    """Write *files* to the volume, or return False if they are unchanged.

    *stamp* must be unique, because it names the new directory. Raises OSError.
    """
    volume.mkdir(parents=True, exist_ok=True)
    wanted = {_safe_path(path): file for path, file in files.items()}
    link = volume / _LINK
    old = volume / link.readlink() if link.is_symlink() else None
    if old is not None and _read_files(old) == wanted:
        return False
    fresh = volume / f"..{stamp}"
    _write(fresh, wanted)
    swap = volume / "..data_tmp"
    swap.unlink(missing_ok=True)
    swap.symlink_to(fresh.name)
    swap.rename(link)
    _sync_links(volume, {PurePosixPath(path).parts[0] for path in wanted})
    if old is not None:
        shutil.rmtree(old, ignore_errors=True)
    return True


def _safe_path(path: str) -> str:
    parts = [part for part in PurePosixPath("/" + path).parts[1:] if part not in ("..", ".")]
    return "/".join(parts)


def _read_files(folder: Path) -> dict[str, VolumeFile]:
    files = {}
    for location in folder.rglob("*"):
        if location.is_file():
            mode = location.stat().st_mode & 0o7777
            files[str(location.relative_to(folder))] = VolumeFile(location.read_bytes(), mode)
    return files


def _write(folder: Path, files: Mapping[str, VolumeFile]) -> None:
    folder.mkdir()
    for path, file in files.items():
        location = folder / path
        location.parent.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(location, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(descriptor, "wb") as out:
            out.write(file.content)
        location.chmod(file.mode)


def _sync_links(volume: Path, names: set[str]) -> None:
    """Create symlinks for *names* and remove stale ones."""
    for location in volume.iterdir():
        if location.is_symlink() and not location.name.startswith("..") and location.name not in names:
            location.unlink()
    for name in names:
        if not (volume / name).is_symlink():
            (volume / name).symlink_to(f"{_LINK}/{name}")
