"""Cache the objects of one kind with list and watch, relisting unless a watch simply timed out.

Responses to our own writes enter the cache at once, so the next reconcile does not repeat them. Older watch
events that arrive later are skipped.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from grid.kube.api import GRID_SITE, WATCH_S, Document, KubeApi, KubeError, ResourceKind
from grid.kube.backoff import Backoff

log = logging.getLogger(__name__)
Name = tuple[str, str]
SHORT_STREAM_S = 1.0
_TIMEOUT_SLACK_S = 5.0
_CRD_MISSING = "the API server does not serve this kind; apply its CustomResourceDefinition first"


@dataclass(slots=True)
class Reflector:
    """A list-and-watch cache of the Kubernetes objects of one kind, keyed by (namespace, name).

    Attributes:
        on_change: Called after the cache changes, except for one of our own writes that the watch had already
            delivered.
        random: Returns a number from 0 to 1, for jitter.
        synced: True once the first list call has completed.
        count: Incremented on each change of the cache.
        last_error: Why the watch is down, or "" while it works.
        forbidden: True if the watch is down because the API server answered 403.
    """

    kube: KubeApi
    kind: ResourceKind
    on_change: Callable[[], None]
    random: Callable[[], float]
    namespace: str = ""
    selector: Mapping[str, str] | None = None
    objects: dict[Name, Document] = field(default_factory=dict)
    synced: bool = False
    count: int = 0
    last_error: str = ""
    forbidden: bool = False
    _written: set[Name] = field(default_factory=set)

    async def run(self) -> None:
        """List and watch until cancelled. On errors, keep the cached objects and back off."""
        backoff, loop = Backoff(self.random), asyncio.get_running_loop()
        while True:
            retry_after_s: float | None = None
            began = loop.time()
            try:
                await self._watch(backoff)
                continue
            except KubeError as error:
                retry_after_s = error.retry_after_s
                # A 410 after a long watch is the normal expiry of a resourceVersion, so the objects are
                # listed again at once. A 410 right after a list needs a backoff, or this loop would flood the
                # server.
                if error.is_gone and loop.time() - began >= SHORT_STREAM_S:
                    continue
                self._record_error(error)
                fields = {
                    "kind": self.kind.name,
                    "status": error.status,
                    "reason": self.last_error,
                    **({"namespace": self.namespace} if self.namespace else {}),
                    **({"error": error.message} if error.message else {}),
                }
                log.warning("watch lost", extra=fields)
            await asyncio.sleep(backoff.next_delay(retry_after_s))

    def record_write(self, document: Document) -> None:
        """Cache the API server's response to one of the operator's own writes.

        The response replaces a cached object of the same resourceVersion, but not a newer one.
        """
        name = _name(document)
        self._written.add(name)
        cached = self.objects.get(name)
        self._put(document)
        if cached is not None and self.objects[name] is cached and not _is_newer(cached, document):
            self.objects[name] = document
            # `on_change` is not called here. Otherwise a write that changes nothing could trigger another
            # reconcile, and with it the next write.
            self.count += 1

    def record_delete(self, namespace: str, name: str) -> None:
        """Remove an object from the cache after the operator itself has deleted it."""
        self._written.discard((namespace, name))
        if self.objects.pop((namespace, name), None) is not None:
            self._notify()

    def _record_error(self, error: KubeError) -> None:
        was_forbidden, self.forbidden = self.forbidden, error.is_forbidden
        self.last_error = _CRD_MISSING if error.is_missing and self.kind.group else error.reason
        if was_forbidden != self.forbidden:
            self._notify()

    async def _watch(self, backoff: Backoff) -> None:
        self._written.clear()
        listed = await self.kube.list(self.kind, self.namespace, self.selector)
        self.last_error, self.forbidden = "", False
        self._replace(listed.items)
        version, loop = listed.resource_version, asyncio.get_running_loop()
        while True:
            began = loop.time()
            async for change in self.kube.watch(self.kind, version, self.namespace, self.selector):
                version = change.resource_version or version
                if change.verb == "DELETED":
                    self._delete(change.document)
                elif change.verb != "BOOKMARK":
                    self._put(change.document)
                backoff.reset()
            lasted_s = loop.time() - began
            if lasted_s < SHORT_STREAM_S:
                # Back off if the server closes watches immediately. A normal timeout needs no delay.
                self.last_error = "the server closes the watch immediately"
                await asyncio.sleep(backoff.next_delay())
                self.last_error = ""
            if abs(lasted_s - WATCH_S) > _TIMEOUT_SLACK_S:
                # The server may have restarted on a restored etcd. It would accept our version, which is
                # then in its future, and send nothing.
                return

    def _replace(self, documents: tuple[Document, ...]) -> None:
        """Replace the cached objects with the result of a list call.

        Listed objects win even with a lower resourceVersion, as after an etcd restore. Only an object that
        the operator wrote since the list call began is kept, unless the listed one is newer.
        """
        self.objects = {name: each for name, each in self.objects.items() if name in self._written}
        for document in documents:
            self._put(document)
        self.synced = True
        self._notify()

    def _put(self, document: Document) -> None:
        # managedFields is a third of an object's size and is read only for GridSites.
        if self.kind != GRID_SITE:
            document["metadata"].pop("managedFields", None)
        name = _name(document)
        before = self.objects.get(name)
        if before is None or _is_newer(document, before):
            self.objects[name] = document
            self._notify()

    def _delete(self, document: Document) -> None:
        before = self.objects.get(_name(document))
        if before is not None and not _is_newer(before, document):
            del self.objects[_name(document)]
            self._notify()

    def _notify(self) -> None:
        self.count += 1
        self.on_change()


def _name(document: Document) -> Name:
    metadata = document["metadata"]
    return (str(metadata.get("namespace", "")), str(metadata["name"]))


def _is_newer(one: Document, other: Document) -> bool:
    """Return whether *one* has a higher resourceVersion than *other*.

    A different uid means a recreated object, which counts as newer.
    """
    mine: Document = one["metadata"]
    theirs: Document = other["metadata"]
    if mine.get("uid") != theirs.get("uid"):
        return True
    try:
        return int(mine["resourceVersion"]) > int(theirs["resourceVersion"])
    except KeyError, ValueError:
        return bool(mine.get("resourceVersion") != theirs.get("resourceVersion"))
