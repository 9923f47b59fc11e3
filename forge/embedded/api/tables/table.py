"""Convert objects and watch events to Table or PartialObjectMetadata."""

from collections.abc import Hashable, Sequence
from datetime import datetime
from typing import Any

from forge.embedded.api import status
from forge.embedded.api.encoding import gostruct
from forge.embedded.api.machinery.values import Json, Record, encode
from forge.embedded.api.openapi import data
from forge.embedded.api.resources import Resource
from forge.embedded.api.tables import columns, pod_columns
from forge.embedded.api.tables.printers import GENERIC, Column

INCLUDES = ("", "Metadata", "Object", "None")
_TABLES = columns.BUILTIN | {"pods": pod_columns.COLUMNS}


def check_include(include: str) -> None:
    """Raise 400 for an invalid includeObject parameter."""
    if include not in INCLUDES:
        rendered = f"Invalid value: {status.quote(include)}"
        message = f"includeObject: {rendered}: must be 'Metadata', 'Object', 'None', or empty"
        raise status.bad_request(f"Unable to convert to Table as requested: {message}")


def columns_of(resource: Resource) -> Sequence[Column]:
    if resource.custom is not None:
        return resource.custom.columns
    return _TABLES.get(resource.storage, GENERIC)


def table(
    rendered: Sequence[Column],
    objects: Sequence[Json],
    now: datetime,
    *,
    version: str = "v1",
    include: str = "",
    meta: Json | None = None,
    with_columns: bool = True,
) -> Json:
    """Build the meta.k8s.io Table that `kubectl get` prints, with one row for each of the *objects*.

    *rendered* holds the columns. Their definitions are included only with *with_columns*, which a watch sets
    only for its first event.
    """
    return {
        "kind": "Table",
        "apiVersion": f"meta.k8s.io/{version}",
        "metadata": meta or {},
        "columnDefinitions": [c.definition() for c in rendered] if with_columns else None,
        "rows": [_row(rendered, o, now, version, include) for o in objects],
    }


def _row(rendered: Sequence[Column], document: Json, now: datetime, version: str, include: str) -> Json:
    cells = [c.cell(document, now) for c in rendered]
    if include == "None":
        return {"cells": cells, "object": None}
    return {"cells": cells, "object": document if include == "Object" else partial(document, version)}


def partial(document: Json, version: str) -> Json:
    """Convert an object to PartialObjectMetadata."""
    meta, _ = gostruct.read(f"{data.META}.ObjectMeta", document["metadata"])
    return {"kind": "PartialObjectMetadata", "apiVersion": f"meta.k8s.io/{version}", "metadata": meta}


class ObjectEncoder:
    """Encode watch events with the complete object."""

    def __init__(self, key: Hashable) -> None:
        self.key = key

    def frame(self, type_: str, record: Record) -> bytes:
        return b'{"type":"' + type_.encode() + b'","object":' + record.body + b"}\n"


class MetadataEncoder:
    """Encode watch events with metadata only."""

    def __init__(self, key: Hashable, version: str) -> None:
        self.key: Hashable = (key, "partial", version)
        self._version = version

    def frame(self, type_: str, record: Record) -> bytes:
        return encode({"type": type_, "object": partial(record.object, self._version)}) + b"\n"


class TableEncoder:
    """Encode watch events as one-row Tables. Only the first includes the column definitions."""

    def __init__(self, resource: Resource, clock: Any, version: str, include: str) -> None:
        self._columns = columns_of(resource)
        self._clock = clock
        self._version = version
        self._include = include
        self._with_columns = True
        self._shared: Hashable = ("table", version, include)

    @property
    def key(self) -> Hashable:
        """The key under which watchers with the same format share encoded events.

        It is unique for the first event, which includes the column definitions and so cannot be shared.
        """
        return object() if self._with_columns else self._shared

    def frame(self, type_: str, record: Record) -> bytes:
        with_columns, self._with_columns = self._with_columns, False
        result = table(
            self._columns,
            [record.object],
            self._clock(),
            version=self._version,
            include=self._include,
            meta={"resourceVersion": record.object["metadata"].get("resourceVersion", "")},
            with_columns=with_columns,
        )
        return encode({"type": type_, "object": result}) + b"\n"
