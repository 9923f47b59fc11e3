"""The operator's state on disk: one file for each object, replaced atomically. Every function blocks."""

import fcntl
import re
import shutil
from pathlib import Path
from typing import IO, Final, Literal

import msgspec

from grid import atomic
from grid.folder.layout import (
    CONFIGMAPS,
    KEY_PATTERN,
    LOCK,
    NAME_PATTERN,
    OBJECTS,
    STATE,
    FolderError,
    StateError,
)
from grid.folder.objects import ObjectKey, StoredObject
from grid.kube.api import CONFIG_MAP, GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER

# Secrets have their own files, and a Lease means nothing once its holder has exited.
DURABLE: Final = frozenset(kind.plural for kind in (GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, CONFIG_MAP))


class _ObjectFile(msgspec.Struct):
    version: Literal[1]
    namespace: str
    name: str
    object: StoredObject


def prepare(root: Path) -> None:
    """Create the state folder, closed to other users and to git. Raises OSError."""
    (root / STATE).mkdir(0o700, exist_ok=True)
    ignore = root / STATE / ".gitignore"
    if not ignore.exists():
        atomic.write(ignore, b"*\n", 0o600)


def lock(root: Path) -> IO[bytes]:
    """Lock a site's folder against other operators, until the returned file is closed or the process ends.

    Raises FolderError if another operator holds the lock, and OSError for other failures.
    """
    prepare(root)
    file = (root / LOCK).open("ab")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        file.close()
        raise FolderError(f"{root}: another grid-operator uses this folder; stop it first") from None
    return file


def load(root: Path) -> dict[ObjectKey, StoredObject]:
    """Read all objects that the operator has saved in a site's folder.

    Raises StateError if a file is damaged, and OSError if one cannot be read.
    """
    objects = {}
    for plural in sorted(DURABLE):
        for path in sorted((root / OBJECTS / plural).rglob("*.json")):
            try:
                file = msgspec.json.decode(path.read_bytes(), type=_ObjectFile)
            except msgspec.DecodeError, UnicodeError, RecursionError:
                raise StateError(
                    f"{path}: damaged, or written by a newer release; restore it, or delete it to let the "
                    "operator rebuild it from the other sites"
                ) from None
            objects[ObjectKey(plural, file.namespace, file.name)] = file.object
    return objects


def is_storable(key: ObjectKey, stored: StoredObject) -> bool:
    """Return whether an object's namespace, name and data keys are safe to use as file names."""
    names = filter(None, (key.namespace, key.name))
    keys = stored.content().get("data") or ()
    has_valid_names = all(re.fullmatch(NAME_PATTERN, name) for name in names)
    return has_valid_names and all(re.fullmatch(KEY_PATTERN, each) for each in keys)


def save(root: Path, key: ObjectKey, stored: StoredObject) -> None:
    """Write an object to disk, and then write a ConfigMap's files for the gateways. Raises OSError.

    In this order, no gateway has seen an overlay revision that a restarted operator does not know.
    """
    path = _object_path(root, key)
    path.parent.mkdir(parents=True, exist_ok=True)
    content = msgspec.json.encode(_ObjectFile(1, key.namespace, key.name, stored))
    atomic.write(path, msgspec.json.format(content) + b"\n", 0o600)
    show_configmap(root, key, stored)


def show_configmap(root: Path, key: ObjectKey, stored: StoredObject) -> None:
    """If the object is a ConfigMap, write each of its keys as a file. Raises OSError."""
    if key.plural != CONFIG_MAP.plural:
        return
    folder = root / CONFIGMAPS / key.namespace / key.name
    folder.mkdir(parents=True, exist_ok=True)
    data = stored.content().get("data") or {}
    for name, text in data.items():
        path = folder / name
        # An unchanged file is not written again, so that the operator can restart on a full disk.
        if not path.is_file() or path.read_bytes() != text.encode():
            atomic.write(path, text.encode(), 0o600)
    for path in folder.iterdir():
        if path.name not in data:
            path.unlink()


def remove(root: Path, key: ObjectKey) -> None:
    """Delete an object's saved file and, for a ConfigMap, the files written for its keys. Raises OSError."""
    shown = root / CONFIGMAPS / key.namespace / key.name
    if key.plural == CONFIG_MAP.plural and shown.exists():
        shutil.rmtree(shown)
    _object_path(root, key).unlink(missing_ok=True)


def _object_path(root: Path, key: ObjectKey) -> Path:
    return root / OBJECTS / key.plural / key.namespace / f"{key.name}.json"
