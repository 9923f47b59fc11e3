"""References to Kubernetes objects and Helm releases."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, TypeAlias

FIELD_MANAGER = "praxis-forge"
"""The field manager of every write to a Kubernetes API."""

Object: TypeAlias = dict[str, Any]
"""One Kubernetes object, as its API gives and takes it."""


@dataclass(frozen=True, slots=True)
class ObjectRef:
    """One object in a cluster. namespace: empty for a cluster-scoped one. uid, generation: as they
    were after Forge's last write; generation 0 where the kind has none. fields: a hash of which fields
    Forge's applies hold, empty where the server does not say. Whoever changes the value of such a field
    takes it from Forge, and so changes the hash; what others write beside them does not.
    """

    api_version: str
    kind: str
    namespace: str
    name: str
    uid: str = ""
    generation: int = 0
    fields: str = ""

    @property
    def identity(self) -> tuple[str, str, str, str]:
        """Without the version: the same object may be applied by another one of its versions."""
        return self.api_version.rpartition("/")[0], self.kind, self.namespace, self.name

    def is_unchanged(self, now: ObjectRef) -> bool:
        """Whether the object, as it is now, is still as Forge left it."""
        same = now.fields == self.fields if self.fields else now.generation == self.generation
        return now.uid == self.uid and same


@dataclass(frozen=True, slots=True, order=True)
class HelmRelease:
    """What helm installed under a name. namespace: empty where the step says none."""

    namespace: str
    name: str
