"""Update a volume's files with one rename, like the kubelet's AtomicWriter."""

from collections.abc import Mapping
from pathlib import Path, PurePosixPath

from forge import atomic
from forge.embedded.node.runtime.volumes import VolumeFile


def project(volume: Path, files: Mapping[str, VolumeFile]) -> bool:
    """Atomically replace a volume's files with *files*, and return whether anything changed.

    Raises OSError.
    """
    volume.mkdir(parents=True, exist_ok=True)
    wanted = {_safe_path(path): (file.content, file.mode) for path, file in files.items()}
    if (volume / atomic.DATA).exists() and _read_files(atomic.current_version(volume)) == wanted:
        return False
    atomic.publish(volume, wanted)
    for link in volume.iterdir():
        if not link.exists():  # its file is not in the new version
            link.unlink()
    return True


def _safe_path(path: str) -> str:
    parts = [part for part in PurePosixPath("/" + path).parts[1:] if part not in ("..", ".")]
    return "/".join(parts)


def _read_files(folder: Path) -> dict[str, tuple[bytes, int]]:
    return {
        str(file.relative_to(folder)): (file.read_bytes(), file.stat().st_mode & 0o7777)
        for file in folder.rglob("*")
        if file.is_file()
    }
