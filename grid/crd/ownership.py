"""Track who set each field of a resource: the operator, or a person or tool."""

import json
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any

from pydantic import Field, model_validator

from grid.contract.names import FIELD_MANAGER
from grid.crd.base import Metadata

FieldPath = tuple[str, ...]
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


class OwnedMetadata(Metadata):
    """A resource's metadata, with the spec fields and labels that the operator and others have set.

    ours, theirs: the fields that `managedFields` gives to the operator, and to any other field manager. A
        field is in both if both applied the same value.
    last_applied: the fields in the last client-side `kubectl apply`. They are needed because `managedFields`
        lists only those that such an apply changed.
    """

    resource_version: str = ""
    ours: frozenset[FieldPath] = Field(default=frozenset(), exclude=True)
    theirs: frozenset[FieldPath] = Field(default=frozenset(), exclude=True)
    last_applied: frozenset[FieldPath] = Field(default=frozenset(), exclude=True)

    @model_validator(mode="before")
    @classmethod
    def _read_owners(cls, metadata: Any) -> Any:
        if not isinstance(metadata, Mapping):
            return metadata
        ours, theirs = set[FieldPath](), set[FieldPath]()
        for entry in metadata.get("managedFields") or ():
            owned = ours if entry.get("manager") == FIELD_MANAGER else theirs
            owned.update(_declarable(entry.get("fieldsV1"), "f:"))
        try:
            applied = frozenset(_declarable(json.loads(metadata["annotations"][_LAST_APPLIED]), ""))
        except KeyError, TypeError, ValueError, RecursionError:
            applied = frozenset()
        found = {"ours": ours, "theirs": theirs, "lastApplied": applied}
        return {**metadata, **{name: _shared(frozenset(paths)) for name, paths in found.items()}}

    @property
    def declared(self) -> frozenset[FieldPath]:
        """The paths of the spec fields and labels that a person or a tool other than the operator has set."""
        return self.theirs | self.last_applied


@lru_cache(maxsize=256)
def _shared(paths: frozenset[FieldPath]) -> frozenset[FieldPath]:
    """Intern a set of field paths to save memory, since most sites have the same field owners."""
    return paths


def _declarable(tree: Any, prefix: str) -> Iterator[FieldPath]:
    return (path for path in _leaves(tree, prefix) if path[:1] == ("spec",) or path[1:2] == ("labels",))


def _leaves(tree: Any, prefix: str, path: FieldPath = ()) -> Iterator[FieldPath]:
    children = [key for key in tree if key.startswith(prefix)] if isinstance(tree, dict) else []
    if not children:
        yield path
    for key in children:
        yield from _leaves(tree[key], prefix, (*path, key.removeprefix(prefix)))
