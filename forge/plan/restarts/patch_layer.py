"""Compute the image layer of a live update, from the changed files and the image's current content.

A layer must never leave old code running. So an edit of an existing file is refused unless the image holds
the file's previous or new content at the mapped path, which proves that the build only copies it.
"""

import hashlib
import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from praxis_frozen import Frozen


class NeedsBuild(Exception):
    """Raised if a change needs a full build instead of a live update. The message says why."""


class ImageFile(Frozen):
    """The type, mode, owner and digest of one file or directory in an image.

    Attributes:
        digest: The hex SHA-256 of a regular file, otherwise empty.
    """

    is_directory: bool
    mode: int
    uid: int
    gid: int
    digest: str = ""


class FileChange(Frozen):
    """An added, edited or deleted source file, with the path that a live update gives it in the image.

    Attributes:
        before: The digest of the file's previous content, or None for a new file.
        content: The file's new content, or None if it was deleted.
        lost_folders: For a deleted file, how many of its parent directories were deleted with it.
    """

    path: str
    before: str | None
    content: bytes | None
    is_executable: bool = False
    lost_folders: int = 0


class LayerEntry(Frozen):
    """One file, directory or whiteout of an image layer."""

    path: str
    file: ImageFile
    content: bytes = b""

    @property
    def deletes(self) -> str:
        """The path that this entry deletes from the image if it is a whiteout (`.wh.NAME`), or else ""."""
        folder, name = posixpath.split(self.path)
        return posixpath.join(folder, name.removeprefix(_WHITEOUT)) if name.startswith(_WHITEOUT) else ""


_WHITEOUT = ".wh."
_CACHE = "__pycache__"
_ROOT = ImageFile(is_directory=True, mode=0o755, uid=0, gid=0)


def layer_entries(
    changes: Sequence[FileChange], image: Mapping[str, ImageFile], targets: Collection[str]
) -> list[LayerEntry]:
    """Return the files, directories and whiteouts of a live update's image layer, parents first.

    Raises NeedsBuild if a change needs a full build.

    Args:
        image: The image's files and directories, by absolute path. It covers the *targets*, which are the
            paths that live-update rules copy into, and the directories above them.
    """
    children: dict[str, list[str]] = {}
    for path in image:
        children.setdefault(posixpath.dirname(path), []).append(path)
    written: dict[str, LayerEntry] = {}
    deleted: set[str] = set()
    for change in changes:
        _require_plain_copy(change, image, children)
        deleted.update(_bytecode_of(change.path, children))
        if change.content is not None:
            written[change.path] = LayerEntry(change.path, _attributes(change, image), change.content)
        elif change.path in image:
            deleted.add(change.path)
    inside = {path for path in image if any(parent in targets for parent in parents(path))}
    removable = inside & _unwanted_directories(changes)
    whiteouts = [_whiteout(path) for path in _with_emptied_directories(deleted, written, children, removable)]
    entries = {entry.path: entry for entry in (*written.values(), *whiteouts)}
    # A layer without its parent directories would reset their owner and mode.
    for path in tuple(entries):
        for parent in parents(path):
            entries[parent] = LayerEntry(parent, _nearest_directory(parent, image))
    return [entries[path] for path in sorted(entries)]


def with_layer(image: Mapping[str, ImageFile], entries: Sequence[LayerEntry]) -> dict[str, ImageFile]:
    """Return an image's files after a layer has been added."""
    deleted = {entry.deletes for entry in entries}
    files = {path: file for path, file in image.items() if deleted.isdisjoint((path, *parents(path)))}
    for entry in entries:
        if entry.file.is_directory:
            files[entry.path] = entry.file
        elif not entry.deletes:
            files[entry.path] = replace(entry.file, digest=hashlib.sha256(entry.content).hexdigest())
    return files


def parents(path: str) -> Iterator[str]:
    """Yield the directories above an absolute path, nearest first and without the root."""
    while (path := posixpath.dirname(path)) != "/":
        yield path


def _require_plain_copy(
    change: FileChange, image: Mapping[str, ImageFile], children: Mapping[str, list[str]]
) -> None:
    """Raise NeedsBuild if copying or deleting this file in the image might not match a full build.

    One example is a file that the build has modified after copying it.
    """
    path = change.path
    if any(part.startswith(_WHITEOUT) for part in path.split("/")):
        raise NeedsBuild(f"a layer cannot hold the name {path}")
    for parent in parents(path):
        if parent in image and not image[parent].is_directory:
            raise NeedsBuild(f"{parent} is not a directory in the image")
    present = image.get(path)
    if present is None and change.before is not None and change.content is not None:
        raise NeedsBuild(f"the image has no {path}")
    after = None if change.content is None else hashlib.sha256(change.content).hexdigest()
    if present is not None and present.digest not in (change.before, after):
        raise NeedsBuild(f"{path} in the image is not a copy of its source")
    if path.endswith(".py"):
        module = path.removesuffix("py")
        for sibling in children.get(posixpath.dirname(path), ()):
            if sibling.startswith(module) and sibling.endswith(".so"):
                raise NeedsBuild(f"Python would import {sibling} instead")


def _bytecode_of(path: str, children: Mapping[str, list[str]]) -> list[str]:
    """List a Python file's .pyc files. Python may use such a file without checking that it is current."""
    if not path.endswith(".py"):
        return []
    folder, name = posixpath.split(path.removesuffix("py"))
    candidates = (*children.get(folder, ()), *children.get(posixpath.join(folder, _CACHE), ()))
    return [one for one in candidates if posixpath.basename(one).startswith(name) and one.endswith(".pyc")]


def _attributes(change: FileChange, image: Mapping[str, ImageFile]) -> ImageFile:
    """Return the owner and mode that a changed file gets in the image.

    An edited file keeps its owner and mode. A new one gets the owner of its directory.
    """
    if change.path in image:
        return image[change.path]
    directory = _nearest_directory(change.path, image)
    return replace(directory, is_directory=False, mode=0o755 if change.is_executable else 0o644)


def _nearest_directory(path: str, image: Mapping[str, ImageFile]) -> ImageFile:
    for one in (path, *parents(path)):
        if one in image:
            return image[one]
    return _ROOT


def _unwanted_directories(changes: Sequence[FileChange]) -> set[str]:
    """Return the directories to delete once they are empty.

    These are the directories that are gone from the source, and the parents of a deleted Python module,
    because Python would import an empty directory as a package.
    """
    found: set[str] = set()
    for change in changes:
        if change.content is None:
            above = list(parents(change.path))
            found.update(above if change.path.endswith(".py") else above[: change.lost_folders])
    return found


def _with_emptied_directories(
    deleted: set[str], written: Collection[str], children: Mapping[str, list[str]], removable: Collection[str]
) -> list[str]:
    """Return the paths to delete from the image, collapsing directories that become empty.

    If all files of a *removable* directory are deleted, the directory is returned in their place.
    """
    in_use = {parent for path in written for parent in parents(path)}
    gone = set(deleted)
    for path in deleted:
        for parent in parents(path):
            if parent in in_use or parent not in removable:
                break
            if any(one not in gone and posixpath.basename(one) != _CACHE for one in children[parent]):
                break
            gone.add(parent)
    return [path for path in gone if gone.isdisjoint(parents(path))]


def _whiteout(path: str) -> LayerEntry:
    folder, name = posixpath.split(path)
    marker = ImageFile(is_directory=False, mode=0o600, uid=0, gid=0)
    return LayerEntry(posixpath.join(folder, _WHITEOUT + name), marker)
