"""Manage a container engine's volumes that have a size, and their disk-full and power-loss faults.

Such a volume is an ext4 disk image on a loop device. A privileged helper container does the steps that need
root. The image file lies in a second volume, `NAME.disk`. The engine mounts the loop device while any
container uses the volume.

A volume's options cannot change and a loop device's number can, so the options name a symbolic link in /dev,
which a reboot removes together with the device.
"""

import re
import secrets
import subprocess
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from typing import Final

from forge.errors import ForgeError, OperationFailed
from forge.host.disks import loop
from forge.host.engine import disk_image, errors, labels, volumes
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.host.engine.models import DISK_IMAGES
from forge.plan.resources import Mount
from forge.plan.values import Key, Observed, Owner

_SHUTDOWN_S: Final = 120.0
_PYTHON_NOISE: Final = re.compile(r"Could not find platform [^>]+>|Consider setting \$PYTHONHOME to \S+")
"""Matches the warnings that the helper's Python prints at each start, because modules are missing."""


class EngineDisks:
    def __init__(self, engine: Engine, is_rootless: Callable[[], bool]) -> None:
        self._engine = engine
        self._is_rootless = is_rootless

    def why_no_size(self) -> str:
        return f"rootless {self._engine.runtime} cannot mount a disk" if self._is_rootless() else ""

    def ensure(self, key: Key, name: str, owner: Owner, size: int) -> None:
        if self.why_no_size() or self._engine.volume(name) is not None:
            volumes.ensure(self._engine, key, name, owner)
            return
        device = f"/dev/praxis-forge-{secrets.token_hex(8)}"
        own = labels.resource_labels(key, owner, "") | {labels.SIZE: str(size), labels.DEVICE: device}
        options = {"type": "ext4", "device": device, "o": loop.MOUNT_OPTIONS}
        self._ensure_store(name, owner)
        try:
            self._run(f"cannot create {key}", name, "create", device, str(size))
            self._engine.ask(f"create {key}", lambda docker: docker.volume.create(name, None, own, options))
        except ForgeError:
            with suppress(ForgeError):  # report the original failure
                volumes.remove(self._engine, _store(name))
            raise

    def _ensure_store(self, name: str, owner: Owner) -> None:
        existing = self._engine.volume(_store(name))
        if existing is not None and existing.get(labels.PART_OF) != name:
            raise errors.name_conflict(self._engine.runtime, "volume", _store(name), existing)
        volumes.ensure_companion(self._engine, _store(name), name, owner)

    def attach(self, names: Collection[str]) -> list[Mount]:
        """Attach a loop device for each of these volumes that has a size, before a container mounts it.

        Returns read-only mounts of the volumes that hold their disk image files, for the container to add.
        `volume prune` would delete an image that no container mounts.
        """
        images = []
        for name in dict.fromkeys(names):
            device = self._device(name)
            if not device:
                continue
            what = f"cannot attach volume {name}"
            if self._engine.volume(_store(name)) is None:
                why = f"its data was in the volume {_store(name)}, which has been deleted"
                hint = "give the volume a new name in forge.yaml to start empty"
                raise OperationFailed("FG0841", what, why=why, hint=hint)
            self._run(what, name, "attach", device)
            images.append(Mount(_store(name), f"{DISK_IMAGES}/{name}", read_only=True, volume=True))
        return images

    def detach(self, name: str) -> None:
        """Free the loop device of a volume that has a size. Other volumes are ignored."""
        device = self._device(name)
        if device and self._engine.volume(_store(name)) is not None:
            self._run(f"cannot detach volume {name}", name, "detach", device)

    def detach_kept(self, owner: Owner) -> None:
        """Free the loop devices of the lab's sized volumes that no container uses.

        Volumes are matched by the lab's name, because an adopted volume is labelled with an earlier lab's id.
        """
        for name, found in self._engine.volumes(labels.DEVICE).items():
            has_our_name = found.get(labels.ENVIRONMENT) == owner.environment
            if has_our_name and not self._engine.containers(("volume", name)):
                self.detach(name)

    def mounted_by(self, service: Observed) -> Collection[str]:
        return service.volumes.values()

    def why_bypassed(self, volume: Observed, service: Observed) -> str:
        for target, name in service.volumes.items():
            if name.startswith(f"{volume.id}."):
                return f"its image declares a volume at {target}, which hides that part of {volume.key}"
        return ""

    def was_written(self, volume: Observed, since: float) -> bool:
        try:
            answer = self._engine.run(*self._helper(volume.id, mounted=True), "was-written", str(since))
        except EngineError as error:
            raise _failure(f"cannot examine {volume.key}", error.reason) from None
        return answer.strip() == loop.WRITTEN

    def why_no_power_loss(self, volume: Observed) -> str:
        if volume.size:
            return ""
        return self.why_no_size() or f"{volume.key} has no size"

    @contextmanager
    def power_switch(self, volume: Observed) -> Iterator[Callable[[], bool]]:
        """Start a helper container on the volume, and yield a function that cuts the volume's power.

        The helper keeps the volume mounted. Otherwise the engine would unmount it after the service is
        killed, which would flush its data.
        """
        what = f"cannot cut the power of {volume.key}"
        argv = self._engine.argv(*self._helper(volume.id, mounted=True), "shut-down")
        pipe = subprocess.PIPE
        with subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as helper:
            if helper.stdout is None or helper.stdout.readline().strip() != loop.READY:
                raise _failure(what, helper.communicate()[1])
            yield partial(_request_shutdown, helper, what)

    def fill(self, volume: Observed) -> None:
        self._run(f"cannot fill {volume.key}", volume.id, "fill", mounted=True)

    def free(self, volume: Observed) -> None:
        self._run(f"cannot free the space of {volume.key}", volume.id, "free", mounted=True)

    def _device(self, name: str) -> str | None:
        return (self._engine.volume(name) or {}).get(labels.DEVICE)

    @cached_property
    def _image(self) -> str:
        return disk_image.ensure(self._engine)

    def _run(self, what: str, name: str, *arguments: str, mounted: bool = False) -> None:
        if mounted:
            self.attach([name])
        try:
            self._engine.run(*self._helper(name, mounted=mounted), *arguments)
        except EngineError as error:
            raise _failure(what, error.reason) from None

    def _helper(self, name: str, *, mounted: bool) -> list[str]:
        options = ["--rm", "--interactive", "--privileged", "--network=none", "--volume=/dev:/dev"]
        options.append(f"--volume={_store(name)}:/image")
        if mounted:
            options.append(f"--volume={name}:/disk:nocopy")
        return ["container", "run", *options, self._image, *disk_image.PYTHON_OPTIONS, disk_image.script()]


def _request_shutdown(helper: subprocess.Popen[str], what: str) -> bool:
    try:
        _, complaint = helper.communicate(f"{loop.SHUT_DOWN}\n", _SHUTDOWN_S)
    except subprocess.TimeoutExpired:
        helper.kill()
        raise _failure(what, f"no response within {_SHUTDOWN_S:g} s") from None
    if helper.returncode:
        raise _failure(what, complaint)
    return True


def _store(name: str) -> str:
    return f"{name}.disk"


def _failure(what: str, why: str) -> OperationFailed:
    hint = "check that the engine allows privileged containers, and that nothing else uses the volume"
    return OperationFailed("FG0841", what, why=_PYTHON_NOISE.sub("", why).strip(), hint=hint)
