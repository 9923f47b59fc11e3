"""Represent a resource in a site's folder as the administrator's fields merged with the operator's."""

from typing import Any, Final, NamedTuple

import msgspec

from grid.contract.names import FIELD_MANAGER
from grid.kube.api import Document, ResourceKind

_FILE_MANAGER: Final = "files"
_SERVER_FIELDS: Final = ("uid", "resourceVersion", "generation", "managedFields")


class ObjectKey(NamedTuple):
    plural: str
    namespace: str
    name: str


class StoredObject(msgspec.Struct, frozen=True):
    """An object in a site's folder.

    `declared` holds the fields from the administrator's file, and `applied` and `status` those from the
    operator.
    """

    uid: str
    generation: int = 0
    declared: Document | None = None
    applied: Document | None = None
    status: Document | None = None

    def content(self) -> Document:
        """Return the object's fields, merged from the operator and the file. The file wins a conflict."""
        merged: Document = _merge(self.applied or {}, self.declared or {})
        return merged

    def served(self, version: int) -> Document:
        """Return the object as an API server would. The result shares nested values with this object."""
        content = self.content()
        writers = {FIELD_MANAGER: self.applied, _FILE_MANAGER: self.declared}
        managers = []
        for manager, fields in writers.items():
            if fields is not None:
                managers.append({"manager": manager, "fieldsV1": _field_set(fields)})
        metadata = content["metadata"] | {
            "uid": self.uid,
            "resourceVersion": str(version),
            "generation": self.generation,
            "managedFields": managers,
        }
        status = {} if self.status is None else {"status": self.status}
        return content | {"metadata": metadata} | status


def key_of(kind: ResourceKind, document: Document) -> ObjectKey:
    metadata = document["metadata"]
    return ObjectKey(kind.plural, metadata.get("namespace", ""), metadata["name"])


def written_fields(kind: ResourceKind, document: Document) -> Document:
    """Return a copy of a Kubernetes object without its status and server-set metadata, such as `uid`."""
    fields: Document = {"apiVersion": kind.api_version, "kind": kind.name} | copied(document)
    fields.pop("status", None)
    for name in _SERVER_FIELDS:
        fields["metadata"].pop(name, None)
    return fields


def copied(document: Document) -> Document:
    """Copy a document through JSON, as a request or a response would."""
    return msgspec.json.decode(msgspec.json.encode(document), type=Document)


def _merge(below: Any, above: Any) -> Any:
    if not isinstance(below, dict) or not isinstance(above, dict):
        return above
    merged = dict(below)
    for name, value in above.items():
        merged[name] = _merge(below.get(name), value)
    return merged


def _field_set(value: Any) -> Document:
    """Describe the fields of *value* in the FieldsV1 format of server-side apply."""
    if not isinstance(value, dict):
        return {}
    return {f"f:{name}": _field_set(inner) for name, inner in value.items()}
