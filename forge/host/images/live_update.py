"""Update an image without a rebuild (a live update), by appending the changed files as a layer."""

import os
import posixpath
import stat
import tarfile
import time
from collections.abc import Callable, Mapping, Sequence
from itertools import chain
from pathlib import Path

from forge.host.engine import Engine, EngineError
from forge.host.images import image_files
from forge.host.images.append import AppendedImage, append_layer
from forge.host.images.archive import Descriptor
from forge.plan.interfaces.files import EXECUTABLE
from forge.plan.resources import LiveRule
from forge.plan.restarts.live_update import rules_for, target_of
from forge.plan.restarts.patch_layer import (
    FileChange,
    ImageFile,
    LayerEntry,
    NeedsBuild,
    layer_entries,
    with_layer,
)
from forge.plan.values import Owner

MOST_BYTES = 256 * 2**20
"""The most changed bytes in one live update, because its layer is put together in memory."""

type LayerBlobs = Callable[[Sequence[str]], list[Descriptor]]
"""A function that returns the OCI descriptors of an image's layers, given their diff ids.

A diff id is the digest of a layer's uncompressed content.
"""


def read_changes(
    context: Path, rules: Sequence[LiveRule], changed: Mapping[str, str | None]
) -> dict[LiveRule, list[FileChange]]:
    """Read the changed files of a build context, and group them by the live-update rules that match them.

    *changed* maps each path to its earlier digest, or to None for a new file. Raises NeedsBuild if a file is
    unreadable, is not a regular file or has changed its executable bit, or if too many bytes have changed.
    """
    found: dict[LiveRule, list[FileChange]] = {}
    room = MOST_BYTES
    for path, recorded in changed.items():
        content, is_executable = _read(context, path, room)
        before = None if recorded is None else recorded.removesuffix(EXECUTABLE)
        was_executable = before != recorded
        if before is not None and content is not None and is_executable != was_executable:
            raise NeedsBuild(f"the mode of {path} has changed")  # the build file may set one of its own
        room -= len(content or b"")
        lost_folders = _lost_folders(context, path) if content is None else 0
        for rule in rules_for(path, rules):
            change = FileChange(target_of(path, rule), before, content, is_executable, lost_folders)
            found.setdefault(rule, []).append(change)
    return found


def _lost_folders(context: Path, path: str) -> int:
    """Count the folders above a deleted file that no longer exist either."""
    return sum(not (context / folder).is_dir() for folder in Path(path).parents)


def _read(context: Path, path: str, room: int) -> tuple[bytes | None, bool]:
    """Return a changed file's content, or None if it was deleted, and whether it is executable.

    Raises NeedsBuild if it is unreadable, is not a regular file, or is larger than *room* bytes.
    """
    try:
        status = os.lstat(context / path)
        if not stat.S_ISREG(status.st_mode):
            raise NeedsBuild(f"{path} is not a regular file")
        if status.st_size > room:
            raise NeedsBuild(f"more than {MOST_BYTES // 2**20} MiB have changed")
        return (context / path).read_bytes(), bool(status.st_mode & stat.S_IXUSR)
    except FileNotFoundError:
        return None, False
    except OSError as error:
        raise NeedsBuild(f"cannot read {path}: {error.strerror}") from None


class LayerWriter:
    """Adds layers to one image. It remembers the image's files, so that the next edit need not read them."""

    def __init__(self, engine: Engine, reference: str) -> None:
        self._engine = engine
        self._reference = reference
        self._image_id = ""
        self._trees: set[str] = set()
        self._files: dict[str, ImageFile] = {}

    def entries(
        self, image_id: str, changes: Mapping[LiveRule, Sequence[FileChange]], owner: Owner
    ) -> list[LayerEntry]:
        """Return the entries of a layer that applies *changes* to the image *image_id*.

        Raises NeedsBuild if only a full build can apply them.
        """
        if self._engine.is_podman:
            raise NeedsBuild("Podman cannot load a single layer")
        trees = {rule.target for rule in changes}
        for rule in changes:
            if rule.target.endswith(".py"):  # a single file, whose bytecode is beside it
                trees.add(posixpath.join(posixpath.dirname(rule.target), "__pycache__"))
        self._read(image_id, trees, owner)
        for rule in changes:
            if rule.target not in self._files:
                raise NeedsBuild(f"the image has no {rule.target}")
        return layer_entries(list(chain.from_iterable(changes.values())), self._files, trees)

    def append(self, entries: Sequence[LayerEntry], blobs_of: LayerBlobs) -> tuple[str, AppendedImage]:
        """Add a layer with *entries* to the image in the engine, and return its new id and its archive.

        Raises NeedsBuild if the engine does not accept the layer.
        """
        inspected = self._engine.image(self._reference)
        if inspected is None or inspected["Id"] != self._image_id:
            raise NeedsBuild("the engine no longer has the image")
        try:
            base = blobs_of(inspected["RootFS"]["Layers"])
            appended = append_layer(self._reference, inspected, base, entries, time.time())
            self._engine.run("image", "load", "--quiet", stdin=appended.archive)
        except (EngineError, tarfile.TarError) as error:
            raise NeedsBuild(f"the engine reports: {error}") from None
        loaded = self._engine.image(self._reference)
        if loaded is None or loaded["RootFS"]["Layers"][-1:] != [appended.diff_id]:
            raise NeedsBuild("the engine did not take the layer")
        self._image_id = loaded["Id"]
        self._files = with_layer(self._files, entries)
        return self._image_id, appended

    def _read(self, image_id: str, trees: set[str], owner: Owner) -> None:
        if image_id != self._image_id:
            self._image_id = image_id
            self._trees = set()
            self._files = {}
        if trees <= self._trees:
            return
        try:
            self._files |= image_files.read(self._engine, image_id, trees - self._trees, owner)
        except (EngineError, tarfile.TarError) as error:
            raise NeedsBuild(f"the engine reports: {error}") from None
        self._trees |= trees
