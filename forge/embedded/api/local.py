"""An in-process API client for controllers and the kubelet, without HTTP or authentication.

Returned objects are copies that the caller may modify, except for those in watch events. Failures raise
ApiError.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

from forge.embedded.api import status
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Event, Json, ObjectKey
from forge.embedded.api.operations import deletes, documents, reads, views, writes
from forge.embedded.api.operations.deletes import DeleteOptions
from forge.embedded.api.operations.options import ListOptions, WriteOptions
from forge.embedded.api.resources import Resource
from forge.embedded.api.storage.watch import Watcher
from forge.embedded.api.tables import table
from praxis_frozen import Frozen


class WatchEvent(Frozen):
    """An ADDED, MODIFIED or DELETED watch event. `object` is shared and must not be modified."""

    type: str
    object: Json


class LocalClient:
    """A client with full access to *cluster* that writes as the field manager *name*."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._options = WriteOptions(manager=name, validation="Ignore", manager_given=True)

    def resource(self, plural: str, group: str = "", version: str = "v1") -> Resource:
        """Look up a served resource. Raises 404."""
        found = self._cluster.registry.find(group, version, plural)
        if found is None:
            raise status.no_such_resource()
        return found

    def get(self, resource: Resource, name: str, namespace: str = "") -> Json | None:
        record = self._cluster.store.get(ObjectKey(resource.storage, namespace, name))
        return views.view(record, resource).copy() if record else None

    def list(self, resource: Resource, namespace: str = "", labels: str = "") -> tuple[tuple[Json, ...], int]:
        """Return the objects of *resource* that match the label selector *labels*, and a resourceVersion.

        The objects are sorted by namespace and name. A watch from that version sees every later change.
        """
        page = reads.list_page(self._cluster, resource, namespace, ListOptions(labels=labels))
        return tuple(record.copy() for record in page.records), page.version

    @asynccontextmanager
    async def watch(self, resource: Resource, version: int, namespace: str = "") -> AsyncIterator[LocalWatch]:
        """Watch for changes after *version*. Raises 410 if that version has been compacted."""
        if version < self._cluster.history_start(resource.storage):
            raise status.expired(f"too old resource version: {version}")
        watch = LocalWatch(resource)
        for event in self._cluster.store.since(resource.storage, version):
            if not namespace or event.record.key.namespace == namespace:
                watch.offer(event)
        self._cluster.hub.add(resource.storage, namespace, watch)
        try:
            yield watch
        finally:
            self._cluster.hub.remove(resource.storage, namespace, watch)

    def create(self, resource: Resource, document: Json, namespace: str = "") -> Json:
        return writes.create(self._cluster, resource, namespace, document, self._options).copy()

    def update(self, resource: Resource, document: Json, *, subresource: str = "") -> Json:
        """Replace an object. If *document* has a resourceVersion, it must be current."""
        key = _key(resource, document)
        return writes.update(
            self._cluster, resource, key, lambda _: document, self._options, subresource=subresource
        ).copy()

    def update_status(self, resource: Resource, document: Json) -> Json:
        return self.update(resource, document, subresource="status")

    def patch(
        self, resource: Resource, name: str, patch: Json, namespace: str = "", *, subresource: str = ""
    ) -> Json:
        """Apply a JSON merge patch."""
        key = ObjectKey(resource.storage, namespace, name)

        def change(document: Json) -> Json:
            return documents.apply_patch(document, patch, "application/merge-patch+json", resource)

        return writes.update(
            self._cluster, resource, key, change, self._options, subresource=subresource
        ).copy()

    def apply(self, resource: Resource, document: Json, namespace: str = "") -> Json:
        """Server-side apply *document* to an existing object, taking over any conflicting fields.

        Returns the updated object. Raises 404 if the object does not exist.
        """
        key = ObjectKey(resource.storage, namespace, document["metadata"]["name"])
        opts = replace(self._options, force=True)

        def change(live: Json) -> Json:
            return documents.server_side_apply(self._cluster, resource, live, document, opts, "")

        return writes.update(self._cluster, resource, key, change, opts, tracked=True).copy()

    def delete(
        self, resource: Resource, name: str, namespace: str = "", opts: DeleteOptions | None = None
    ) -> None:
        key = ObjectKey(resource.storage, namespace, name)
        deletes.delete(self._cluster, resource, key, opts or DeleteOptions())


def _key(resource: Resource, document: Json) -> ObjectKey:
    meta = document["metadata"]
    return ObjectKey(resource.storage, meta.get("namespace", ""), meta["name"])


class LocalWatch(Watcher):
    """An async iterator over watch events."""

    def __init__(self, resource: Resource) -> None:
        super().__init__(table.ObjectEncoder("local"), None)
        self._resource = resource
        self._changes: list[Event] = []

    def offer(self, event: Event) -> None:
        self._changes.append(event)
        self._wakeup.set()

    async def next(self) -> WatchEvent:
        """Wait for the next event."""
        while not self._changes:
            self._wakeup.clear()
            await self._wakeup.wait()
        event = self._changes.pop(0)
        return WatchEvent(event.type, views.view(event.record, self._resource).object)

    async def __aiter__(self) -> AsyncIterator[WatchEvent]:
        while True:
            yield await self.next()
