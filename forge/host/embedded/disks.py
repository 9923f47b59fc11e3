"""Named volumes on the embedded runtime, with their disk-full and power-loss faults.

A volume is the folder `volumes/NAME`. If it has a size, the disk image `NAME.img` is mounted there.
"""

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Final

from forge.embedded.process.surroundings import nested_mounts
from forge.errors import OperationFailed
from forge.host.disks import extents, loop
from forge.plan.details import Detail, Mark
from forge.plan.values import Key, Observed, Owner, Phase

_CAP_SYS_ADMIN: Final = 21


class EmbeddedDisks:
    def __init__(self, state_dir: Path) -> None:
        self._state_dir = state_dir

    def why_no_size(self) -> str:
        if os.geteuid() or not _may_mount():
            return "mounting a disk needs root"
        if not os.access("/dev/loop-control", os.W_OK):
            return "this machine has no loop devices"
        for program in loop.PROGRAMS:
            if shutil.which(program, path=loop.search_path()) is None:
                return f"{program} is not installed"
        return ""

    def observe(self, key: Key, name: str, owner: Owner) -> Observed | None:
        folder = Path(name)
        if folder.parent.parent != self._state_dir:
            return None
        if _image(folder).exists():
            size = _image(folder).stat().st_size
            if loop.is_usable(folder):
                return Observed(key, owner, None, Phase.PRESENT, id=name, size=size)
            return Observed(
                key, owner, None, Phase.BROKEN, id=name, size=size, detail=Detail(Mark.NOT_MOUNTED)
            )
        if folder.is_dir():
            return Observed(key, owner, None, Phase.PRESENT, id=name, size=None if self.why_no_size() else 0)
        return None

    def ensure(self, key: Key, name: str, owner: Owner, size: int) -> None:  # noqa: ARG002 - part of the interface
        folder = Path(name)
        image = _image(folder)
        with _reporting(f"cannot mount {key}"):
            folder.parent.mkdir(parents=True, exist_ok=True)
            if not image.exists() and self.why_no_size():
                folder.mkdir(mode=0o700, exist_ok=True)
                return
            if not image.exists():
                loop.create(image, size, folder.with_suffix(".new"), 0o700)
            if not loop.is_usable(folder):
                loop.mount(folder, image)

    def remove_image(self, volume: Observed) -> None:
        folder = Path(volume.id)
        with _reporting(f"cannot remove {volume.key}"):
            if _image(folder).exists():
                loop.unmount(folder, _image(folder))
                _image(folder).unlink()

    def unmount_all(self) -> None:
        for image in self._state_dir.glob("volumes/*.img"):
            with _reporting(f"cannot unmount volume/{image.stem}"):
                loop.unmount(image.with_suffix(""), image)

    def mounted_by(self, service: Observed) -> set[str]:
        """Return the host folders that are mounted into a service.

        Mounts are symbolic links in the service's directory, unless they contain another mount.
        """
        sources = set(nested_mounts.read(self._root(service)).values())
        for parent, folders, _ in os.walk(self._root(service)):
            for name in folders:
                path = Path(parent, name)
                if path.is_symlink():
                    sources.add(str(path.readlink()))
        return sources

    def why_bypassed(self, volume: Observed, service: Observed) -> str:
        for target, source in nested_mounts.read(self._root(service)).items():
            if source == volume.id:
                return f"{target} contains another mount, so new files reach {volume.key} only later"
        return ""

    def was_written(self, volume: Observed, since: float) -> bool:
        with _reporting(f"cannot examine {volume.key}"):
            return loop.was_written(Path(volume.id), since)

    def why_no_power_loss(self, volume: Observed) -> str:
        if volume.size:
            return self.why_no_size()
        with _reporting(f"cannot examine {volume.key}"):
            return extents.why_unsupported(Path(volume.id))

    def power_switch(self, volume: Observed) -> AbstractContextManager[Callable[[], bool]]:
        return nullcontext(partial(_cut_power, volume))

    def fill(self, volume: Observed) -> None:
        folder = Path(volume.id)
        with _reporting(f"cannot fill {volume.key}"):
            loop.fill(folder, _image(folder))

    def free(self, volume: Observed) -> None:
        folder = Path(volume.id)
        with _reporting(f"cannot free the space of {volume.key}"):
            loop.free(folder, _image(folder))

    def _root(self, service: Observed) -> str:
        return str(self._state_dir / "runtime" / service.key.name / "root")


def _cut_power(volume: Observed) -> bool:
    folder = Path(volume.id)
    with _reporting(f"cannot cut the power of {volume.key}"):
        if volume.size:
            loop.shut_down(folder, _image(folder))
            loop.mount(folder, _image(folder))
            return True
        return extents.discard_unsynced(folder)


def _image(folder: Path) -> Path:
    return folder.with_suffix(".img")


def _may_mount() -> bool:
    """Return whether this process has CAP_SYS_ADMIN, which even root may lack, as in a container."""
    words = Path("/proc/self/status").read_text(errors="replace").split()
    capabilities = int(words[words.index("CapEff:") + 1], 16)
    return bool(capabilities & (1 << _CAP_SYS_ADMIN))


@contextmanager
def _reporting(what: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        hint = (
            "close whatever else uses the volume's folder, then repeat the command or run `praxis-forge up`"
        )
        raise OperationFailed("FG0841", what, why=str(error), hint=hint) from error
