"""Build the ConfigMaps, GridSites and Events that the operator writes."""

import hashlib

from grid.contract.instants import write_instant
from grid.contract.names import (
    ANNOTATION_DIGEST,
    ANNOTATION_REVISION,
    LABEL_GATEWAY,
    LABEL_MANAGED_BY,
    LABEL_NETWORK,
    LABEL_TOPOLOGY,
    OVERLAY_KEY,
    label_value,
)
from grid.kube.api import FIELD_MANAGER, GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, Document
from grid.reconcile.actions import Emit, WriteOverlay, WriteSite, WriteTopology

# events.k8s.io validation requires this namespace for Events about cluster-scoped objects.
EVENT_NAMESPACE = "default"
KINDS = {kind.name: kind for kind in (GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER)}


def configmap(action: WriteOverlay) -> Document:
    """Build an overlay's ConfigMap, owned by its GridNetwork."""
    annotations = {ANNOTATION_REVISION: str(action.revision), ANNOTATION_DIGEST: action.digest}
    return {"metadata": {**_metadata(action), "annotations": annotations}, "data": {OVERLAY_KEY: action.text}}


def topology_configmap(action: WriteTopology) -> Document:
    """Build a gateway's topology ConfigMap, owned by its GridNetwork.

    Its topology label has the ConfigMap's name as its value, so a label selector can match this one alone.
    """
    metadata = _metadata(action)
    metadata["labels"][LABEL_TOPOLOGY] = label_value(action.name)
    return {"metadata": metadata, "data": dict(action.data)}


def _metadata(action: WriteOverlay | WriteTopology) -> Document:
    name, uid = action.owner
    owner = {"apiVersion": GRID_NETWORK.api_version, "kind": GRID_NETWORK.name, "name": name, "uid": uid}
    return {
        "name": action.name,
        "namespace": action.namespace,
        "labels": {
            LABEL_MANAGED_BY: FIELD_MANAGER,
            LABEL_NETWORK: label_value(name),
            LABEL_GATEWAY: label_value(action.gateway),
        },
        "ownerReferences": [owner],
    }


def site(action: WriteSite) -> Document:
    """Build a GridSite manifest for a server-side apply that fails if the GridSite has changed meanwhile.

    An update carries the uid and resourceVersion that the operator last saw. A new GridSite carries
    resourceVersion 1. The API server ignores that when it creates the object, and reports a conflict if
    someone else has created it first.
    """
    seen = {"uid": action.uid, "resourceVersion": action.version} if action.uid else {"resourceVersion": "1"}
    return {
        "metadata": {"name": action.name, "labels": dict(action.labels), **seen},
        "spec": dict(action.spec),
    }


def event(action: Emit, instance: str, now: float) -> Document:
    """Build an events.k8s.io Event, named by a hash of its content and time so that retries deduplicate."""
    content = f"{action.kind}/{action.uid}/{action.reason}/{action.note}/{int(now)}"
    tag = hashlib.sha256(content.encode()).hexdigest()[:16]
    return {
        "metadata": {"name": f"{action.name[:40].rstrip('-.')}.{tag}", "namespace": EVENT_NAMESPACE},
        "eventTime": write_instant(int(now)).removesuffix("Z") + ".000000Z",
        "reportingController": FIELD_MANAGER,
        "reportingInstance": instance[:128],
        "action": "Reconcile",
        "reason": action.reason,
        "note": action.note,
        "type": "Warning" if action.warning else "Normal",
        "regarding": {
            "apiVersion": KINDS[action.kind].api_version,
            "kind": action.kind,
            "name": action.name,
            "uid": action.uid,
        },
    }
