"""The writes that `decide` requests from the applier.

Actions describe desired state, so they are idempotent and a lost one is produced again. The class names are
the `verb` values in metrics and logs.
"""

from collections.abc import Mapping
from typing import Any

from praxis_frozen import Frozen


class WriteStatus(Frozen):
    """Replace the status of a cluster-scoped resource."""

    kind: str
    name: str
    status: Mapping[str, Any]


class WriteOverlay(Frozen):
    """An action: write a gateway's overlay ConfigMap.

    Attributes:
        owner: The GridNetwork's (name, uid).
        restored: True if the write reverts someone else's edit or deletion of the ConfigMap.
        recreate: True if the ConfigMap is immutable and must be deleted first.
        projected: True if gateway pods may mount the ConfigMap. They are then annotated after the write, so
            that the kubelet updates the volume at once.
        known: True if the operator has seen its own ConfigMap under this name, so it need not check for a
            user's.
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


class WriteTopology(Frozen):
    """Write a gateway's topology ConfigMap. owner: the GridNetwork's (name, uid)."""

    namespace: str
    name: str
    gateway: str
    owner: tuple[str, str]
    data: Mapping[str, str]


class RemoveOverlay(Frozen):
    """Delete the overlay or topology ConfigMap of a gateway that no network references."""

    namespace: str
    name: str


class Emit(Frozen):
    """An action: record a Kubernetes Event about a resource."""

    kind: str
    name: str
    uid: str
    reason: str
    note: str
    warning: bool = False


class WriteSite(Frozen):
    """An action: apply the operator's fields of a GridSite, preserving those of other field managers.

    Attributes:
        uid, version: The uid and resourceVersion of the GridSite when the write was decided, or "" if it did
            not exist. The write fails if the GridSite has been changed or created since.
    """

    name: str
    spec: Mapping[str, Any]
    labels: Mapping[str, str]
    uid: str = ""
    version: str = ""


class RemoveSite(Frozen):
    """Delete an auto-discovered GridSite whose site is gone, unless it has changed since *version*."""

    name: str
    version: str = ""


type Action = WriteStatus | WriteOverlay | WriteTopology | RemoveOverlay | Emit | WriteSite | RemoveSite
