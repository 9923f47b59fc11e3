"""Save what a process wrote into a mount that has another mount inside it.

Such a mount cannot be a symbolic link. It is a real directory with a link for each entry of its source, so
new files land in that directory. They are moved to the source when the process exits without being restarted,
and before it is started anew or removed. Deleting or renaming one of the links does not change the source.
"""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

from forge import atomic


def read(root: str) -> dict[str, str]:
    """Return the source, by target, of each mount under *root* that has another mount inside it.

    If the lab's folder has moved, the sources are adjusted.
    """
    try:
        recorded = json.loads(_record(root).read_bytes())
        former_root = recorded["root"]
        sources = dict(recorded["sources"])
    except (OSError, ValueError, LookupError, TypeError):
        return {}
    for target, source in sources.items():
        if former_root != root and not Path(source).exists():
            sources[target] = os.path.normpath(Path(root, os.path.relpath(source, former_root)))
    return sources


def record(root: str, sources: dict[str, str]) -> None:
    if sources:
        atomic.write(_record(root), json.dumps({"root": root, "sources": sources}).encode(), sync=False)


def write_back(root: str) -> None:
    """Move files that were written into mounts with inner mounts to those mounts' sources.

    The innermost mounts go first, and the record of the mounts is then deleted. Raises OSError.
    """
    for target, source in sorted(read(root).items(), reverse=True):
        if Path(source).is_dir():
            _move_new_files(Path(root + target), Path(source))
    _record(root).unlink(missing_ok=True)


def _move_new_files(location: Path, source: Path) -> None:
    for folder, folders, files in os.walk(location):
        destination = source / Path(folder).relative_to(location)
        for path in (Path(folder, name) for name in (*files, *folders)):
            is_link = path.is_symlink()
            # Forge's own links to the entries of the source are absolute. Moving one would overwrite the file
            # that it points to.
            if is_link and path.readlink().is_absolute():
                continue
            if is_link or not path.is_dir():
                _keep_newer(path, destination / path.name)
            elif not (destination / path.name).exists():
                (destination / path.name).mkdir()
                shutil.copymode(path, destination / path.name)


def _keep_newer(written: Path, original: Path) -> None:
    """Move *written* over *original*, or delete it if the user has edited *original* more recently."""
    if os.path.lexists(original) and original.lstat().st_mtime_ns > written.lstat().st_ctime_ns:
        written.unlink()
    else:
        shutil.move(written, original)


def _record(root: str) -> Path:
    return Path(f"{root}.nested")
