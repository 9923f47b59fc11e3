"""Object keys, stored records and change events.

A record holds an object as JSON bytes. Its decoded form is cached and shared, so call `copy` before modifying
it.
"""

from typing import Any, NamedTuple

import msgspec

Json = dict[str, Any]

ADDED = "ADDED"
MODIFIED = "MODIFIED"
DELETED = "DELETED"

encode = msgspec.json.encode
_decode = msgspec.json.Decoder(dict[str, Any]).decode


class ObjectKey(NamedTuple):
    """An object's storage key. `resource` is `plural[.group]`; `namespace` is empty if cluster-scoped."""

    resource: str
    namespace: str
    name: str

    @property
    def path(self) -> str:
        """The `namespace/name` path, which sorts objects in etcd's order."""
        return f"{self.namespace}/{self.name}"


class Record:
    """One immutable version of a stored Kubernetes object.

    `body` is its JSON, `version` its resourceVersion.
    """

    __slots__ = ("_object", "body", "key", "version", "views")

    def __init__(self, key: ObjectKey, version: int, body: bytes, document: Json | None = None) -> None:
        self.key = key
        self.version = version
        self.body = body
        self._object = document
        self.views: dict[str, tuple[object, Record]] | None = None

    @property
    def object(self) -> Json:
        """The decoded object, which is shared and must not be modified."""
        if self._object is None:
            self._object = _decode(self.body)
        return self._object

    def copy(self) -> Json:
        """Decode a copy that the caller may modify."""
        return _decode(self.body)

    def drop_cache(self) -> None:
        """Forget the cached decoded forms of the object, so that an old version keeps only its JSON."""
        self._object = None
        self.views = None


class Event:
    """A change to an object.

    record: the new state, or the last state for DELETED.
    previous: the state before the change.
    frames: a cache of encoded watch events, shared by watchers that use the same format.
    """

    __slots__ = ("frames", "previous", "record", "type", "version")

    def __init__(self, type_: str, record: Record, previous: Record | None) -> None:
        self.type = type_
        self.record = record
        self.previous = previous
        self.version = record.version
        self.frames: dict[object, bytes] = {}


def dig(document: Any, *path: str) -> Any:
    """Return the nested value at *path*, or None if a step is missing or not a mapping."""
    for step in path:
        if not isinstance(document, dict):
            return None
        document = document.get(step)
    return document
