"""An in-memory KubeApi with resourceVersions, watches, conflicts and injectable errors.

It is held to the same contract tests as the real client. Status is a subresource: applying an object leaves it.
"""

import asyncio
import copy
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from grid.kube.api import Document, KubeError, ObjectList, ResourceKind, WatchEvent

Key = tuple[str, str, str]


@dataclass
class FakeKube:
    """An in-memory KubeApi.

    faults: errors raised by the next calls, one each, before they take effect. calls: verbs and names, in
    order. down: every call fails. compacted: versions up to this one are too old to watch from. closed:
    forbidden namespaces.
    """

    faults: list[KubeError] = field(default_factory=list)
    calls: list[tuple[str, str, str]] = field(default_factory=list)
    down: bool = False
    compacted: int = 0
    closed: set[str] = field(default_factory=set)
    _objects: dict[Key, Document] = field(default_factory=dict)
    _history: list[tuple[int, Key, WatchEvent]] = field(default_factory=list)
    _version: int = 1
    _streams: list[asyncio.Event] = field(default_factory=list)
    _moved: asyncio.Condition = field(default_factory=asyncio.Condition)

    async def get(self, kind: ResourceKind, name: str, namespace: str = "") -> Document:
        self._called("get", kind, name)
        return copy.deepcopy(self._found((kind.plural, namespace, name)))

    async def list(
        self,
        kind: ResourceKind,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> ObjectList:
        self._called("list", kind)
        if namespace in self.closed:
            raise KubeError(403, "Forbidden")
        items = tuple(
            copy.deepcopy(document)
            for key, document in sorted(self._objects.items())
            if _fits(key, document, kind, namespace, selector) and name in {"", key[2]}
        )
        return ObjectList(items, str(self._version))

    async def watch(
        self,
        kind: ResourceKind,
        resource_version: str,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> AsyncIterator[WatchEvent]:
        self._called("watch", kind, name)
        seen, ended = int(resource_version), asyncio.Event()
        if seen < self.compacted:
            raise KubeError(410, "Expired")
        self._streams.append(ended)
        while not ended.is_set():
            latest = self._version
            for version, key, change in list(self._history):
                fits = _fits(key, change.document, kind, namespace, selector) and name in {"", key[2]}
                if version > seen and fits:
                    yield copy.deepcopy(change)
            seen = max(seen, latest)
            async with self._moved:
                if seen >= self._version and not ended.is_set():
                    await self._moved.wait()

    async def apply(self, kind: ResourceKind, document: Document, subresource: str = "") -> Document:
        self._called(f"apply {subresource}".strip(), kind, document["metadata"]["name"])
        key = _key(kind, document)
        before = self._objects.get(key)
        if before is None and subresource:
            raise KubeError(404, "NotFound")
        made = copy.deepcopy(before or {"apiVersion": kind.api_version, "kind": kind.name, "metadata": {}})
        given = copy.deepcopy(document)
        metadata = given.pop("metadata")
        if subresource:
            given = {subresource: given[subresource]}
        for name, value in metadata.items():
            made["metadata"][name] = (
                {**made["metadata"].get(name, {}), **value} if isinstance(value, dict) else value
            )
        made.update(given)
        if before is not None and before.get("immutable") and before.get("data") != made.get("data"):
            raise KubeError(422, "Invalid")
        return await self._store(key, before, made)

    async def create(self, kind: ResourceKind, document: Document) -> Document:
        self._called("create", kind, document["metadata"]["name"])
        key = _key(kind, document)
        if key in self._objects:
            raise KubeError(409, "AlreadyExists")
        whole = {"apiVersion": kind.api_version, "kind": kind.name, **copy.deepcopy(document)}
        return await self._store(key, None, whole)

    async def replace(self, kind: ResourceKind, document: Document) -> Document:
        self._called("replace", kind, document["metadata"]["name"])
        key = _key(kind, document)
        before = self._found(key)
        given = document["metadata"].get("resourceVersion")
        if given is not None and given != before["metadata"]["resourceVersion"]:
            raise KubeError(409, "Conflict")
        whole = {"apiVersion": kind.api_version, "kind": kind.name, **copy.deepcopy(document)}
        return await self._store(key, before, whole)

    async def delete(self, kind: ResourceKind, name: str, namespace: str = "", version: str = "") -> None:
        self._called("delete", kind, name)
        stored = self.shown(kind, name, namespace)
        if stored and version not in {"", stored["metadata"]["resourceVersion"]}:
            raise KubeError(409, "Conflict")
        gone = self._objects.pop((kind.plural, namespace, name), None)
        if gone is not None:
            await self._happened((kind.plural, namespace, name), "DELETED", gone)

    async def end_streams(self) -> None:
        """Close every watch, as a server restart does."""
        for ended in self._streams:
            ended.set()
        self._streams.clear()
        async with self._moved:
            self._moved.notify_all()

    def shown(self, kind: ResourceKind, name: str, namespace: str = "") -> Document | None:
        """Return a stored object, or None, without recording a call."""
        return copy.deepcopy(self._objects.get((kind.plural, namespace, name)))

    def all(self, kind: ResourceKind) -> tuple[Document, ...]:
        """Return all objects of a kind without recording a call."""
        return tuple(document for key, document in self._objects.items() if key[0] == kind.plural)

    def compact(self) -> None:
        """Drop the event history, so that watches from earlier versions expire."""
        self.compacted = self._version
        self._history.clear()

    def _called(self, verb: str, kind: ResourceKind, name: str = "") -> None:
        self.calls.append((verb, kind.name, name))
        if self.down:
            raise KubeError(0, "ClientConnectorError")
        if self.faults:
            raise self.faults.pop(0)

    def _found(self, key: Key) -> Document:
        if key not in self._objects:
            raise KubeError(404, "NotFound")
        return self._objects[key]

    async def _store(self, key: Key, before: Document | None, made: Document) -> Document:
        if before is not None and _bare(before) == _bare(made):
            return copy.deepcopy(before)
        metadata: dict[str, Any] = made["metadata"]
        metadata.setdefault("uid", f"uid-{key[2]}")
        spec_moved = before is None or before.get("spec") != made.get("spec")
        metadata["generation"] = (before or {}).get("metadata", {}).get("generation", 0) + spec_moved
        self._objects[key] = made
        await self._happened(key, "ADDED" if before is None else "MODIFIED", made)
        return copy.deepcopy(made)

    async def _happened(self, key: Key, verb: str, document: Document) -> None:
        self._version += 1
        document["metadata"]["resourceVersion"] = str(self._version)
        self._history.append((self._version, key, WatchEvent(verb, copy.deepcopy(document))))
        async with self._moved:
            self._moved.notify_all()


def _key(kind: ResourceKind, document: Document) -> Key:
    metadata = document["metadata"]
    return (kind.plural, metadata.get("namespace", ""), metadata["name"])


def _bare(document: Document) -> Document:
    """Strip server-managed fields."""
    found = copy.deepcopy(document)
    for own in ("resourceVersion", "generation", "uid", "creationTimestamp", "managedFields"):
        found["metadata"].pop(own, None)
    return found


def _fits(
    key: Key, document: Document, kind: ResourceKind, namespace: str, selector: Mapping[str, str] | None
) -> bool:
    labels = document["metadata"].get("labels", {})
    wanted = (selector or {}).items()
    return (
        key[0] == kind.plural
        and namespace in {"", key[1]}
        and all(labels.get(label) == value for label, value in wanted)
    )
