"""An in-memory stand-in for the Kubernetes API, for a site that is configured by a folder of files.

A change to a Grid resource or a ConfigMap is written to disk before readers can see it. Other kinds, such as
Secrets and Leases, are kept only in memory.
"""

import asyncio
import uuid
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from grid.folder import state
from grid.folder.layout import STATE
from grid.folder.objects import ObjectKey, StoredObject, copied, key_of, written_fields
from grid.kube.api import (
    EVENT,
    GRID_NETWORK,
    SECRET,
    Document,
    KubeError,
    ObjectList,
    ResourceKind,
    WatchEvent,
)

# A watch that falls further behind gets 410, and its reflector lists again.
_HISTORY: Final = 128
# The operator sends version 1 to mean "only if it does not exist".
_FIRST_VERSION: Final = 2


class _Change(NamedTuple):
    version: int
    key: ObjectKey
    event: WatchEvent


class _Query(NamedTuple):
    kind: ResourceKind
    namespace: str
    selector: Mapping[str, str] | None
    name: str

    def matches(self, key: ObjectKey, document: Document) -> bool:
        if key.plural != self.kind.plural:
            return False
        labels = document["metadata"].get("labels", {})
        has_labels = all(labels.get(label) == value for label, value in (self.selector or {}).items())
        return has_labels and self.namespace in {"", key.namespace} and self.name in {"", key.name}


class FolderApi:
    """A KubeApi backed by a site's folder, in place of a Kubernetes API server.

    The administrator's files are loaded with `declare`. The operator writes with the usual KubeApi methods.
    """

    def __init__(self, root: Path) -> None:
        """Lock the folder, load its state, and write its ConfigMaps' files.

        Blocks, and raises OSError or FolderError.
        """
        self.write_error = ""  # that of the latest write
        self._root = root
        self._lock_file = state.lock(root)
        try:
            self._stored = state.load(root)
            for key, stored in self._stored.items():
                state.show_configmap(root, key, stored)
        except BaseException:
            self._lock_file.close()
            raise
        self._version = _FIRST_VERSION
        self._served: dict[ObjectKey, Document] = {}
        for key, stored in self._stored.items():
            if stored.content():
                self._served[key] = stored.served(self._version)
        self._history: deque[_Change] = deque(maxlen=_HISTORY)
        self._changed = asyncio.Event()
        self._writing = asyncio.Lock()
        # One thread keeps writes in order, also if the task that began one is cancelled.
        self._disk = ThreadPoolExecutor(1, "grid-folder")

    def close(self) -> None:
        self._disk.shutdown()
        self._lock_file.close()

    async def declare(self, documents: Mapping[ObjectKey, Document]) -> None:
        """Store *documents* as the objects declared in files, and delete those no longer declared.

        Raises KubeError.
        """
        async with self._writing:
            for key, document in documents.items():
                await self._put(key, replace(self._current(key), declared=document))
            for key, stored in list(self._stored.items()):
                if stored.declared is not None and key not in documents:
                    await self._remove(key)

    async def declare_secrets(self, documents: Mapping[ObjectKey, Document]) -> None:
        """Store the Secrets among *documents* in memory, and ignore the other objects.

        That needs no disk write, so gossip gets its key even if the disk is full.
        """
        async with self._writing:
            for key, document in documents.items():
                if key.plural == SECRET.plural:
                    await self._put(key, replace(self._current(key), declared=document))

    async def get(self, kind: ResourceKind, name: str, namespace: str = "") -> Document:
        return copied(self._existing(ObjectKey(kind.plural, namespace, name)))

    async def list(
        self,
        kind: ResourceKind,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> ObjectList:
        query = _Query(kind, namespace, selector, name)
        items = [copied(each) for key, each in sorted(self._served.items()) if query.matches(key, each)]
        return ObjectList(tuple(items), str(self._version))

    async def watch(
        self,
        kind: ResourceKind,
        resource_version: str,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> AsyncIterator[WatchEvent]:
        query = _Query(kind, namespace, selector, name)
        seen = int(resource_version)
        while True:
            behind = self._version - seen
            if not 0 <= behind <= len(self._history):
                raise KubeError(410, "Expired")
            if behind == 0:
                await self._changed.wait()
                continue
            seen, key, event = self._history[-behind]
            if query.matches(key, event.document):
                yield WatchEvent(event.verb, copied(event.document))

    async def apply(self, kind: ResourceKind, document: Document, subresource: str = "") -> Document:
        key = key_of(kind, document)
        async with self._writing:
            self._check_version(key, document["metadata"].get("resourceVersion", ""))
            if subresource:
                self._existing(key)
                return await self._put(key, replace(self._stored[key], status=copied(document["status"])))
            return await self._write(kind, document)

    async def create(self, kind: ResourceKind, document: Document) -> Document:
        if kind == EVENT:
            return document  # the operator logs each one, and nothing here could list them
        async with self._writing:
            if key_of(kind, document) in self._served:
                raise KubeError(409, "AlreadyExists")
            return await self._write(kind, document)

    async def replace(self, kind: ResourceKind, document: Document) -> Document:
        key = key_of(kind, document)
        async with self._writing:
            self._existing(key)
            self._check_version(key, document["metadata"].get("resourceVersion", ""))
            return await self._write(kind, document)

    async def delete(self, kind: ResourceKind, name: str, namespace: str = "", version: str = "") -> None:
        key = ObjectKey(kind.plural, namespace, name)
        async with self._writing:
            if key not in self._served:
                return
            self._check_version(key, version)
            if self._stored[key].declared is not None:
                raise KubeError(403, "Forbidden", message=f"a file declares {kind.name} {name}")
            await self._remove(key)

    def _existing(self, key: ObjectKey) -> Document:
        if key not in self._served:
            raise KubeError(404, "NotFound")
        return self._served[key]

    def _current(self, key: ObjectKey) -> StoredObject:
        return self._stored.get(key) or StoredObject(str(uuid.uuid4()))

    def _check_version(self, key: ObjectKey, version: str) -> None:
        if version and key in self._served and version != self._served[key]["metadata"]["resourceVersion"]:
            raise KubeError(409, "Conflict")

    async def _write(self, kind: ResourceKind, document: Document) -> Document:
        """Replace the operator's fields of an object with those in *document*, and return the object.

        The fields from the administrator's files are kept. Raises KubeError if the uid differs or immutable
        data would change.
        """
        key = key_of(kind, document)
        before = self._current(key)
        if document["metadata"].get("uid", before.uid) != before.uid:
            raise KubeError(409, "Conflict")
        after = replace(before, applied=written_fields(kind, document))
        old = before.content()
        if old.get("immutable") and old.get("data") != after.content().get("data"):
            raise KubeError(422, "Invalid", message="the data is immutable")
        return await self._put(key, after)

    async def _put(self, key: ObjectKey, stored: StoredObject) -> Document:
        before = self._stored.get(key)
        if stored == before:
            return copied(self._served[key])
        if not state.is_storable(key, stored):
            raise KubeError(422, "Invalid", message="a name or a key is not valid in Kubernetes")
        if before is None or before.content().get("spec") != stored.content().get("spec"):
            stored = replace(stored, generation=stored.generation + 1)
        await self._on_disk(key, lambda: state.save(self._root, key, stored))
        verb = "MODIFIED" if key in self._served else "ADDED"
        self._stored[key] = stored
        self._served[key] = self._announce(verb, key, stored)
        return copied(self._served[key])

    async def _remove(self, key: ObjectKey) -> None:
        stored = self._stored[key]
        if key.plural == GRID_NETWORK.plural:
            # A file is easily moved by mistake, and the status has the only exact record of spend.
            remains = replace(stored, declared=None, applied=None)
            await self._on_disk(key, lambda: state.save(self._root, key, remains))
            self._stored[key] = remains
        else:
            await self._on_disk(key, lambda: state.remove(self._root, key))
            del self._stored[key]
        del self._served[key]
        self._announce("DELETED", key, stored)

    async def _on_disk(self, key: ObjectKey, change: Callable[[], None]) -> None:
        if key.plural not in state.DURABLE:
            return
        try:
            await asyncio.get_running_loop().run_in_executor(self._disk, change)
        except OSError as error:
            self.write_error = f"cannot write to {self._root / STATE}: {error.strerror}"
            raise KubeError(500, "InternalError", message=self.write_error) from None
        self.write_error = ""

    def _announce(self, verb: str, key: ObjectKey, stored: StoredObject) -> Document:
        """Send an object's change to the watches under a new resource version, and return the object."""
        self._version += 1
        document = stored.served(self._version)
        self._history.append(_Change(self._version, key, WatchEvent(verb, document)))
        self._changed.set()
        self._changed = asyncio.Event()
        return document
