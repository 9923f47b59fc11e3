"""Save what a process wrote into a mount that has another mount inside it.

Such a mount cannot be a symbolic link. It is a real directory with a link for each entry of its source, so
new files land in that directory. They are moved to the source when the process exits without being restarted,
and before it is started anew or removed. If the process has renamed a link, the source's entry is renamed
then too. Deleting a link does not change the source.
"""

import itertools
import json
import os
import shutil
from collections.abc import Collection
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
    except OSError, ValueError, LookupError, TypeError:
        return {}
    for target, source in sources.items():
        if former_root != root and not Path(source).exists():
            sources[target] = os.path.normpath(Path(root, os.path.relpath(source, former_root)))
    return sources


def record(root: str, sources: dict[str, str], targets: Collection[str]) -> None:
    """Save on disk which symlinks under *root* emulate mounts that have other mounts inside them.

    `write_back` uses this record to find the files that the process has added or renamed. *sources* maps the
    targets of those outer mounts to their sources, and *targets* lists all mounts. Nothing is saved if
    *sources* is empty.
    """
    if sources:
        links = {path: text for path, text in _links(root, sources).items() if path not in targets}
        inodes = {path: Path(root + path).lstat().st_ino for path in links}
        recorded = {
            "root": root,
            "sources": sources,
            "targets": list(targets),
            "links": links,
            "inodes": inodes,
        }
        atomic.write(_record(root), json.dumps(recorded).encode(), sync=False)


def write_back(root: str) -> None:
    """Move files that were written into mounts with inner mounts to those mounts' sources.

    Renames are applied first, so that a new file cannot overwrite the renamed one whose name it took. The
    innermost mounts go first, and the record of the mounts is then deleted. Raises OSError.
    """
    sources = read(root)
    if sources:
        _apply_renames(root, sources)
    for target, source in sorted(sources.items(), reverse=True):
        if Path(source).is_dir():
            _move_new_files(Path(root + target), Path(source), {Path(root + other) for other in sources})
    _record(root).unlink(missing_ok=True)


def _links(root: str, tops: Collection[str]) -> dict[str, str]:
    """Return the destination of each symbolic link below the folders *tops*, by the link's path.

    Both *tops* and the links' paths are written as if *root* were `/`.
    """
    links = {}
    for top in tops:
        for folder, folders, files in os.walk(Path(root, top.lstrip("/"))):
            for path in (Path(folder, name) for name in (*files, *folders)):
                if path.is_symlink():
                    links[f"/{path.relative_to(root)}"] = str(path.readlink())
    return links


def _apply_renames(root: str, sources: dict[str, str]) -> None:
    """Rename files in the mounts' source directories to match the symlinks that the process renamed.

    A mount with another mount inside it is emulated under *root* by one symlink for each file of its source,
    so a rename by the process changes only the link.
    """
    recorded = json.loads(_record(root).read_bytes())
    links = _links(root, sources)
    departed = {text: path for path, text in recorded.get("links", {}).items() if links.get(path) != text}
    if departed:
        _replace_moved_links(sources, departed, recorded["inodes"])
    moves = []
    # Every entry gets a temporary name first, because two entries may have swapped names.
    for path, text in links.items():
        if text in departed and path not in recorded["targets"] and recorded["links"].get(path) != text:
            original = _in_source(departed.pop(text), sources)
            parked = original.with_name(f".{original.name}.renamed-by-forge")
            if os.path.lexists(original) and not os.path.lexists(parked):
                original.rename(parked)
            if os.path.lexists(parked):
                moves.append((Path(root + path), parked, _in_source(path, sources)))
    for link, parked, destination in moves:
        destination.parent.mkdir(parents=True, exist_ok=True)
        if destination.is_dir() or _is_newer(destination, link):
            backups = (Path(f"{destination}.~{number}~") for number in itertools.count(1))
            destination.rename(next(backup for backup in backups if not os.path.lexists(backup)))
        destination.unlink(missing_ok=True)
        shutil.move(parked, destination)
        link.unlink()


def _replace_moved_links(sources: dict[str, str], departed: dict[str, str], inodes: dict[str, int]) -> None:
    """Finish the moves of files from the top of an emulated mount into an existing folder of a source.

    Such a file is only a symlink to the mount's source, so the process has moved the link. This replaces the
    link with the real file. *departed* maps the destinations of the missing links to their former paths. The
    inode tells such a link from one that the user made.
    """
    for path, text in _links("/", sources.values()).items():
        if text in departed and Path(path).lstat().st_ino == inodes[departed[text]]:
            original = _in_source(departed.pop(text), sources)
            if os.path.lexists(original):
                Path(path).unlink()
                shutil.move(original, path)


def _in_source(path: str, sources: dict[str, str]) -> Path:
    """Return the host path behind a path of the process, in the innermost mount that contains it."""
    target = max((target for target in sources if path.startswith(target + "/")), key=len)
    return Path(sources[target] + path.removeprefix(target))


def _is_newer(original: Path, written: Path) -> bool:
    return os.path.lexists(original) and original.lstat().st_mtime_ns > written.lstat().st_ctime_ns


def _move_new_files(location: Path, source: Path, mount_points: Collection[Path]) -> None:
    for folder, folders, files in os.walk(location):
        folders[:] = [name for name in folders if Path(folder, name) not in mount_points]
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
    if _is_newer(original, written):
        written.unlink()
    else:
        shutil.move(written, original)


def _record(root: str) -> Path:
    return Path(f"{root}.nested")
