"""Write overlay ConfigMaps."""

from grid.contract.names import FIELD_MANAGER, LABEL_MANAGED_BY
from grid.kube.api import CONFIG_MAP, Document, KubeApi, KubeError
from grid.reconcile.actions import WriteOverlay
from grid.reconcile.apply.manifests import configmap


async def apply_overlay(kube: KubeApi, action: WriteOverlay) -> Document:
    """Write a gateway's overlay ConfigMap, and return it. Raises KubeError.

    The write is refused if a ConfigMap of that name has data and was not created by the operator.
    """
    if not action.known:
        for existing in (await kube.list(CONFIG_MAP, action.namespace, name=action.name)).items:
            if (existing.get("data") or existing.get("binaryData")) and not _is_ours(existing["metadata"]):
                why = f"the operator did not create ConfigMap {action.name}; delete it or rename the gateway"
                raise KubeError(422, "NotManaged", message=why)
    if action.recreate:
        await kube.delete(CONFIG_MAP, action.name, action.namespace)
    return await kube.apply(CONFIG_MAP, configmap(action))


def _is_ours(metadata: Document) -> bool:
    managers = {entry.get("manager") for entry in metadata.get("managedFields") or ()}
    return FIELD_MANAGER in {*managers, metadata.get("labels", {}).get(LABEL_MANAGED_BY)}
