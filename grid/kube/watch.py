"""Cache the objects of one kind with list and watch, relisting when the resourceVersion expires.

Responses to our own writes enter the cache at once, so the next reconcile does not repeat them. Older watch
events that arrive later are skipped.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from grid.kube.backoff import Backoff
from grid.kube.port import Document, Kind, Kube, KubeFault

log = logging.getLogger(__name__)
Name = tuple[str, str]
SHORT_STREAM_S = 1.0
_UNSERVED = "the API server does not serve this kind; apply its CustomResourceDefinition first"


@dataclass(slots=True)
class Mirror:
    """A list-and-watch cache of one kind, keyed by (namespace, name).

    on_change: called after each change.
    random: returns 0..1, for jitter.
    synced: the first list has completed.
    count: incremented on each change.
    last_error: why the watch is down; empty while it works.
    forbidden: the last error was a 403.
    """

    kube: Kube
    kind: Kind
    changed: Callable[[], None]
    random: Callable[[], float]
    namespace: str = ""
    selector: Mapping[str, str] | None = None
    objects: dict[Name, Document] = field(default_factory=dict)
    synced: bool = False
    count: int = 0
    lost: str = ""
    refused: bool = False

    async def run(self) -> None:
        """List and watch until cancelled. On errors, keep the cached objects and back off."""
        backoff, loop = Backoff(self.random), asyncio.get_running_loop()
        while True:
            asked_s: float | None = None
            began = loop.time()
            try:
                await self._follow(backoff)
                continue
            except KubeFault as fault:
                asked_s = fault.retry_after_s
                if fault.is_gone and loop.time() - began >= SHORT_STREAM_S:
                    continue  # normal expiry; a 410 right after a list needs backoff
                self._lose(fault)
                facts = {
                    "kind": self.kind.name,
                    "status": fault.status,
                    "reason": self.lost,
                    **({"namespace": self.namespace} if self.namespace else {}),
                    **({"error": fault.message} if fault.message else {}),
                }
                log.warning("watch lost", extra=facts)
            await asyncio.sleep(backoff.failed(asked_s))

    def wrote(self, document: Document) -> None:
        """Cache the response to one of our own writes."""
        self._put(document)

    def removed(self, namespace: str, name: str) -> None:
        """Evict an object that we deleted."""
        if self.objects.pop((namespace, name), None) is not None:
            self._moved()

    def _lose(self, fault: KubeFault) -> None:
        was_refused, self.refused = self.refused, fault.is_forbidden
        self.lost = _UNSERVED if fault.is_missing and self.kind.group else fault.reason
        if was_refused != self.refused:
            self._moved()

    async def _follow(self, backoff: Backoff) -> None:
        listed = await self.kube.list(self.kind, self.namespace, self.selector)
        self.lost, self.refused = "", False
        self._replace(listed.items)
        version, loop = listed.resource_version, asyncio.get_running_loop()
        while True:
            began = loop.time()
            async for change in self.kube.watch(self.kind, version, self.namespace, self.selector):
                version = change.resource_version or version
                if change.verb == "DELETED":
                    self._gone(change.document)
                elif change.verb != "BOOKMARK":
                    self._put(change.document)
                backoff.calm()
            if loop.time() - began < SHORT_STREAM_S:
                # Back off if the server closes watches immediately. A normal timeout needs no delay.
                self.lost = "the server closes the watch immediately"
                await asyncio.sleep(backoff.failed())
                self.lost = ""

    def _replace(self, documents: tuple[Document, ...]) -> None:
        """Replace the cache with a list result, keeping newer versions from our own writes."""
        found = {_name(document): document for document in documents}
        for name in self.objects.keys() - found.keys():
            del self.objects[name]
        for document in documents:
            self._put(document)
        self.synced = True
        self._moved()

    def _put(self, document: Document) -> None:
        # managedFields is a third of an object's size and is never read.
        document["metadata"].pop("managedFields", None)
        name = _name(document)
        before = self.objects.get(name)
        if before is None or _is_newer(document, before):
            self.objects[name] = document
            self._moved()

    def _gone(self, document: Document) -> None:
        before = self.objects.get(_name(document))
        if before is not None and not _is_newer(before, document):
            del self.objects[_name(document)]
            self._moved()

    def _moved(self) -> None:
        self.count += 1
        self.changed()


def _name(document: Document) -> Name:
    metadata = document["metadata"]
    return (str(metadata.get("namespace", "")), str(metadata["name"]))


def _is_newer(one: Document, other: Document) -> bool:
    """Compare objects by resourceVersion. A different uid means a recreated object and counts as newer."""
    mine: Document = one["metadata"]
    theirs: Document = other["metadata"]
    if mine.get("uid") != theirs.get("uid"):
        return True
    try:
        return int(mine["resourceVersion"]) > int(theirs["resourceVersion"])
    except (KeyError, ValueError):
        return bool(mine.get("resourceVersion") != theirs.get("resourceVersion"))
