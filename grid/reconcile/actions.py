"""The writes that `decide` requests from the applier.

Actions describe desired state, so they are idempotent and a lost one is produced again. The class names are
the `verb` values in metrics and logs.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class WriteStatus:
    """Replace the status of a cluster-scoped resource."""

    kind: str
    name: str
    status: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class WriteOverlay:
    """Write a gateway's overlay ConfigMap.

    owner: the GridNetwork's (name, uid).
    restored: the write reverts an external edit or deletion.
    recreate: the ConfigMap is immutable and must be deleted first.
    projected: gateway pods may mount the ConfigMap.
    known: the operator's ConfigMap was observed, so the name cannot belong to someone else's.
    """

    namespace: str
    name: str
    network: str
    gateway: str
    owner: tuple[str, str]
    revision: int
    digest: str
    text: str
    restored: bool = False
    recreate: bool = False
    projected: bool = False
    known: bool = False


@dataclass(frozen=True, slots=True)
class WriteTopology:
    """Write a gateway's topology ConfigMap. owner: the GridNetwork's (name, uid)."""

    namespace: str
    name: str
    gateway: str
    owner: tuple[str, str]
    data: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class RemoveOverlay:
    """Delete the overlay or topology ConfigMap of a gateway that no network references."""

    namespace: str
    name: str


@dataclass(frozen=True, slots=True)
class Emit:
    """An action: record a Kubernetes Event about a resource."""

    kind: str
    name: str
    uid: str
    reason: str
    note: str
    warning: bool = False


@dataclass(frozen=True, slots=True)
class WriteSite:
    """Apply the operator's fields of a GridSite spec, preserving those of other managers.

    uid, version: the object that the write was decided on; empty if there was none. If that has changed
    since, the write fails.
    """

    name: str
    spec: Mapping[str, Any]
    labels: Mapping[str, str]
    uid: str = ""
    version: str = ""


@dataclass(frozen=True, slots=True)
class RemoveSite:
    """Delete an auto-discovered GridSite whose site is gone, unless it has changed since *version*."""

    name: str
    version: str = ""


Action = WriteStatus | WriteOverlay | WriteTopology | RemoveOverlay | Emit | WriteSite | RemoveSite
