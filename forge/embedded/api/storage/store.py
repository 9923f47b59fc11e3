"""The in-memory object store and its event history, persisted by the journal.

One counter provides every resourceVersion. Watches and lists at older versions use the history, which is
limited by count and size; callers return 410 for anything older. All calls are synchronous, so a
read-modify-write without an await is atomic.
"""

from bisect import bisect_right
from collections.abc import Callable

from forge.embedded.api.machinery.values import (
    ADDED,
    DELETED,
    MODIFIED,
    Event,
    Json,
    ObjectKey,
    Record,
    encode,
)
from forge.embedded.api.storage.journal import Journal

# kube-apiserver keeps five minutes of history. A busy lab writes less than this in that time.
RETAINED_EVENTS = 10_000
# Without a size limit, 10,000 writes of a 1 MB object would use 10 GB.
RETAINED_BYTES = 64 * 1024 * 1024


class ObjectStore:
    """The in-memory store of a cluster's Kubernetes objects and their recent changes, in place of etcd.

    Subscribers receive each event after it is committed.
    """

    def __init__(
        self,
        journal: Journal | None = None,
        retained: int = RETAINED_EVENTS,
        max_bytes: int = RETAINED_BYTES,
    ) -> None:
        self._journal = journal
        self._retained = retained
        self._max_bytes = max_bytes
        self._objects: dict[str, dict[ObjectKey, Record]] = {}
        self._history: dict[str, list[Event]] = {}
        self._events = 0
        self._bytes = 0
        self._subscribers: list[Callable[[Event], None]] = []
        self.version = 1
        self.compacted = 1
        if journal is not None:
            self._load(journal)

    def _load(self, journal: Journal) -> None:
        self.compacted = max(1, journal.mark("compacted"))
        self.version = max(self.compacted, journal.mark("version"))
        for record in journal.objects():
            self._objects.setdefault(record.key.resource, {})[record.key] = record
            self.version = max(self.version, record.version)
        for event in journal.events():
            self._remember(event)
            self.version = max(self.version, event.version)

    def subscribe(self, subscriber: Callable[[Event], None]) -> None:
        """Call *subscriber* for every future event, in order."""
        self._subscribers.append(subscriber)

    def get(self, key: ObjectKey) -> Record | None:
        found = self._objects.get(key.resource)
        return found.get(key) if found else None

    def records(self, resource: str, namespace: str = "") -> list[Record]:
        """List records in key order. An empty *namespace* means all namespaces."""
        records = self._objects.get(resource, {}).values()
        chosen = [r for r in records if not namespace or r.key.namespace == namespace]
        chosen.sort(key=lambda r: r.key.path)
        return chosen

    def resources(self) -> tuple[str, ...]:
        """List the resources, such as `deployments.apps`, of which at least one object is stored."""
        return tuple(name for name, current in self._objects.items() if current)

    def put(self, key: ObjectKey, document: Json) -> Record:
        """Store *document*, setting its resourceVersion to the next version."""
        current = self._objects.setdefault(key.resource, {})
        before = current.get(key)
        record = self._record(key, document)
        self._commit(Event(MODIFIED if before else ADDED, record, before))
        return record

    def remove(self, key: ObjectKey, document: Json | None = None) -> Record:
        """Delete an object, and return the record that its DELETED event carries.

        That record holds *document*, or else the object's last state, at a new resourceVersion. Raises
        KeyError if the object does not exist.
        """
        before = self._objects[key.resource][key]
        record = self._record(key, before.copy() if document is None else document)
        self._commit(Event(DELETED, record, before))
        return record

    def _record(self, key: ObjectKey, document: Json) -> Record:
        version = self.version + 1
        document["metadata"]["resourceVersion"] = str(version)
        return Record(key, version, encode(document), document)

    def _commit(self, event: Event) -> None:
        # The disk is written first. If that fails, as on a full disk, neither the objects in memory nor any
        # watcher has seen the change.
        if self._journal is not None:
            self._journal.write(event)
        key = event.record.key
        current = self._objects[key.resource]
        if event.type == DELETED:
            del current[key]
        else:
            current[key] = event.record
        self.version = event.version
        self._remember(event)
        for subscriber in self._subscribers:
            subscriber(event)
        if event.previous is not None:
            event.previous.drop_cache()
        if event.type == DELETED:
            event.record.drop_cache()
        # Trimming sorts the whole history. The history may grow a quarter beyond its limit so that this does
        # not happen on every write.
        if self._events > self._retained + self._retained // 4 or self._bytes > self._max_bytes:
            self._trim()

    def _remember(self, event: Event) -> None:
        self._history.setdefault(event.record.key.resource, []).append(event)
        self._events += 1
        self._bytes += len(event.record.body)

    def _trim(self) -> None:
        """Discard the oldest events of the history, down to the limit on their number.

        If the history is over its size limit, it is cut to half of that, so that trimming stays rare.
        """
        newest = sorted((e for events in self._history.values() for e in events), key=lambda e: -e.version)
        room = self._max_bytes // 2 if self._bytes > self._max_bytes else self._bytes
        for count, event in enumerate(newest):
            room -= len(event.record.body)
            if count >= self._retained or (room < 0 and count):
                self.compact(event.version)
                return

    def compact(self, oldest: int | None = None) -> None:
        """Discard the event history up to and including the resourceVersion *oldest*, or all of it."""
        self.compacted = self.version if oldest is None else oldest
        for resource, events in list(self._history.items()):
            kept = events[bisect_right(events, self.compacted, key=lambda e: e.version) :]
            gone = events[: len(events) - len(kept)]
            self._events -= len(gone)
            self._bytes -= sum(len(e.record.body) for e in gone)
            self._history[resource] = kept
        if self._journal is not None:
            self._journal.trim(self.compacted, self.version)

    def since(self, resource: str, version: int) -> list[Event]:
        """List the events of *resource* after the resourceVersion *version*, oldest first.

        The caller must first check that *version* is not older than `compacted`, or events will be missing.
        """
        events = self._history.get(resource, [])
        return events[bisect_right(events, version, key=lambda e: e.version) :]

    def at(self, resource: str, version: int, namespace: str = "") -> list[Record]:
        """List the objects of *resource* as they were at the resourceVersion *version*, in key order.

        Later events are undone, so *version* must not be older than the retained history.
        """
        current = dict(self._objects.get(resource, {}))
        for event in reversed(self.since(resource, version)):
            if event.previous is None:
                current.pop(event.record.key, None)
            else:
                current[event.record.key] = event.previous
        chosen = [r for r in current.values() if not namespace or r.key.namespace == namespace]
        return sorted(chosen, key=lambda r: r.key.path)
