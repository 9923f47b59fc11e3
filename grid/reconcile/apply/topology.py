"""Write topology ConfigMaps, and have the kubelet deliver ConfigMaps to gateway pods at once."""

from __future__ import annotations

import logging

from grid.contract.names import ANNOTATION_CONFIG_VERSION, LABEL_GATEWAY, LABEL_TOPOLOGY
from grid.kube.api import CONFIG_MAP, POD, Document, KubeApi, KubeError
from grid.reconcile.actions import WriteTopology
from grid.reconcile.apply.manifests import topology_configmap

log = logging.getLogger(__name__)


async def apply_topology(kube: KubeApi, action: WriteTopology) -> Document:
    """Write the ConfigMap, unless its name belongs to one that a user made. Raises KubeError."""
    for existing in (await kube.list(CONFIG_MAP, action.namespace, name=action.name)).items:
        if LABEL_TOPOLOGY not in existing["metadata"].get("labels", {}):
            why = f"the operator did not create ConfigMap {action.name}; delete it or set configMapName"
            raise KubeError(422, "NotManaged", message=why)
        if existing.get("immutable"):
            await kube.delete(CONFIG_MAP, action.name, action.namespace)
    written = await kube.apply(CONFIG_MAP, topology_configmap(action))
    log.info("topology written", extra={"network": action.owner[0], "gateway": action.gateway})
    return written


async def refresh_pods(kube: KubeApi, configmap: Document) -> None:
    """Annotate the pods that carry a ConfigMap's gateway label.

    The kubelet updates a pod's volumes when the pod changes, and otherwise only every 60 to 90 seconds.
    A failure here therefore only delays the update.
    """
    metadata = configmap["metadata"]
    namespace, gateway = metadata["namespace"], metadata["labels"][LABEL_GATEWAY]
    annotations = {ANNOTATION_CONFIG_VERSION: metadata["resourceVersion"]}
    try:
        for pod in (await kube.list(POD, namespace, {LABEL_GATEWAY: gateway})).items:
            if not pod["metadata"].get("deletionTimestamp"):
                patch = {"name": pod["metadata"]["name"], "namespace": namespace, "annotations": annotations}
                await kube.apply(POD, {"metadata": patch})
    except KubeError as error:
        log.warning("gateway pods not refreshed", extra={"gateway": gateway, "error": str(error)})
