"""Fan store events out to watchers, so that a slow watcher never delays another.

Watchers are indexed by resource and namespace. Each event is encoded once per format. Frames go straight to
the connection and are queued only under backpressure.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Hashable
from typing import Protocol

from forge.embedded.api.machinery.values import ADDED, DELETED, MODIFIED, Event, Json, Record, encode

# A watcher with more queued events than this is dropped with 410, as in kube-apiserver's watch cache.
QUEUE_LIMIT = 1_000
# The queue is also limited by size, because it is held in memory.
QUEUE_BYTES = 32 * 1024 * 1024

type Matches = Callable[[Json], bool]
# Writes a frame immediately, or returns False under backpressure.
type Sink = Callable[[bytes], bool]


class EventEncoder(Protocol):
    """An encoder of watch events into the bytes (frames) that are sent to a client.

    `key` identifies the format. Watchers whose encoders have equal keys share frames, so those must be equal.
    """

    @property
    def key(self) -> Hashable: ...
    def frame(self, type_: str, record: Record) -> bytes: ...


class Watcher:
    """An open watch with a bounded queue of encoded events."""

    def __init__(self, encoder: EventEncoder, matches: Matches | None) -> None:
        self._encoder = encoder
        self._matches = matches
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._wakeup = asyncio.Event()
        self.dropped = False
        self.closed = False
        # Set once the stream is open. A direct write is cheaper than waking a task.
        self.sink: Sink | None = None
        # A watch may start at a future version, so events up to this one are skipped.
        self.skip_until = 0

    def offer(self, event: Event) -> None:
        """Send or queue an event if it matches the watch's selector. A full queue ends the watch."""
        if self.dropped or event.version <= self.skip_until:
            return
        seen = self._filter(event)
        if seen is None:
            return
        frame = self._frame(event, *seen)
        # A direct write while older events are still queued would deliver the events out of order.
        if self.sink is not None and not self._queue and not self.closed and self.sink(frame):
            return
        self._queued_bytes += len(frame)
        if len(self._queue) >= QUEUE_LIMIT or (self._queue and self._queued_bytes > QUEUE_BYTES):
            self.dropped = True
            self._queue.clear()
        else:
            self._queue.append(frame)
        self._wakeup.set()

    def push(self, frame: bytes) -> None:
        """Queue an encoded watch event for the client, ignoring the queue limits."""
        self._queue.append(frame)
        self._wakeup.set()

    def close(self) -> None:
        """End the watch once its queue is drained."""
        self.closed = True
        self._wakeup.set()

    async def take(self) -> bytes:
        """Wait for encoded events, and return all that are queued.

        Returns b"" if the watcher was dropped, or is closed and has nothing left in its queue.
        """
        while not self._queue and not self.dropped and not self.closed:
            self._wakeup.clear()
            await self._wakeup.wait()
        taken = b"".join(self._queue)
        self._queue.clear()
        self._queued_bytes = 0
        return taken

    def _filter(self, event: Event) -> tuple[str, Record] | None:
        """Return an event's type and record as this watcher sees them, or None if it does not match.

        An object that starts or stops matching the selector appears as ADDED or DELETED.
        """
        if self._matches is None:
            return event.type, event.record
        before = event.previous is not None and self._matches(event.previous.object)
        if event.type == DELETED:
            return (DELETED, event.record) if before else None
        after = self._matches(event.record.object)
        if after:
            return (MODIFIED if before else ADDED), event.record
        return (DELETED, last_matching_state(event)) if before else None

    def _frame(self, event: Event, type_: str, record: Record) -> bytes:
        key = (self._encoder.key, type_, record is event.record)
        frame = event.frames.get(key)
        if frame is None:
            frame = event.frames[key] = self._encoder.frame(type_, record)
        return frame


def last_matching_state(event: Event) -> Record:
    """Return the object as it was before *event*, but with the event's resourceVersion.

    A watch with a selector sends this as DELETED when an object stops matching.
    """
    document = (event.previous or event.record).copy()
    document["metadata"]["resourceVersion"] = str(event.version)
    return Record(event.record.key, event.version, encode(document), document)


class WatchHub:
    """The index of open watches. It subscribes to the store and publishes events in order."""

    def __init__(self) -> None:
        self._watchers: dict[tuple[str, str], dict[Watcher, None]] = {}

    def add(self, resource: str, namespace: str, watcher: Watcher) -> None:
        """Register a watcher. An empty *namespace* means all namespaces."""
        self._watchers.setdefault((resource, namespace), {})[watcher] = None

    def remove(self, resource: str, namespace: str, watcher: Watcher) -> None:
        current = self._watchers.get((resource, namespace), {})
        current.pop(watcher, None)
        if not current:
            self._watchers.pop((resource, namespace), None)

    def publish(self, event: Event) -> None:
        key = event.record.key
        scopes = (
            ((key.resource, ""), (key.resource, key.namespace)) if key.namespace else ((key.resource, ""),)
        )
        for scope in scopes:
            for watcher in self._watchers.get(scope, ()):
                watcher.offer(event)
        # Free the encoded frames. Watchers that replay history encode their own.
        event.frames.clear()

    def close(self, resource: str | None = None) -> None:
        """Close the watches on *resource*, or all watches."""
        for scope, watchers in list(self._watchers.items()):
            if resource is None or scope[0] == resource:
                for watcher in list(watchers):
                    watcher.close()

    def count(self) -> int:
        return sum(len(watchers) for watchers in self._watchers.values())
