"""References to Kubernetes objects and Helm releases."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, TypeAlias

FIELD_MANAGER = "praxis-forge"
"""The field manager of every write to a Kubernetes API."""

Object: TypeAlias = dict[str, Any]
"""A Kubernetes object as decoded JSON."""


@dataclass(frozen=True, slots=True)
class ObjectRef:
    """A reference to a Kubernetes object as of Forge's last write.

    namespace: empty if cluster-scoped. generation: 0 if the kind has none. fields: hash of the field set
    that Forge manages, empty if the server does not report it. Another writer that changes a managed field
    takes it over and so changes the hash; writes to other fields do not.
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
        """Group, kind, namespace and name, which identify the object across API versions."""
        return self.api_version.rpartition("/")[0], self.kind, self.namespace, self.name

    def is_unchanged(self, now: ObjectRef) -> bool:
        """Whether the live object has not drifted since Forge wrote it."""
        same = now.fields == self.fields if self.fields else now.generation == self.generation
        return now.uid == self.uid and same


@dataclass(frozen=True, slots=True, order=True)
class HelmRelease:
    """A Helm release. `namespace` is empty if the step sets none."""

    namespace: str
    name: str
