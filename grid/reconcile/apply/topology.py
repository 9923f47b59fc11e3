"""Write topology ConfigMaps, and have the kubelet deliver ConfigMaps to gateway pods at once."""

import asyncio
import logging
from dataclasses import dataclass, field

from grid.contract.names import ANNOTATION_CONFIG_VERSION, LABEL_GATEWAY, LABEL_TOPOLOGY
from grid.kube.api import CONFIG_MAP, POD, Document, KubeApi, KubeError
from grid.reconcile.actions import WriteTopology
from grid.reconcile.apply.manifests import topology_configmap

log = logging.getLogger(__name__)
_REFRESH_AFTER_S = (0, 2, 10)


async def apply_topology(kube: KubeApi, action: WriteTopology) -> Document:
    """Write a gateway's topology ConfigMap, and return it. Raises KubeError.

    The write is refused if a ConfigMap of that name exists and was not created by the operator.
    """
    for existing in (await kube.list(CONFIG_MAP, action.namespace, name=action.name)).items:
        if LABEL_TOPOLOGY not in existing["metadata"].get("labels", {}):
            why = f"the operator did not create ConfigMap {action.name}; delete it or set configMapName"
            raise KubeError(422, "NotManaged", message=why)
        if existing.get("immutable"):
            await kube.delete(CONFIG_MAP, action.name, action.namespace)
    written = await kube.apply(CONFIG_MAP, topology_configmap(action))
    log.info("topology written", extra={"network": action.owner[0], "gateway": action.gateway})
    return written


@dataclass(slots=True)
class PodRefresher:
    """Annotates a gateway's pods after its ConfigMap is written, so that the kubelet updates the file.

    The kubelet updates a pod's volumes when the pod changes, and otherwise only every 60 to 90 seconds. It
    may see the annotation before the ConfigMap, so the annotation is repeated. A failure only delays updates.
    """

    _due: dict[tuple[str, str], list[tuple[float, str]]] = field(default_factory=dict)

    def schedule(self, configmap: Document, now: float) -> None:
        metadata = configmap["metadata"]
        self._due[metadata["namespace"], metadata["labels"][LABEL_GATEWAY]] = [
            (now + delay_s, f"{metadata['resourceVersion']}+{delay_s}s") for delay_s in _REFRESH_AFTER_S
        ]

    async def refresh(self, kube: KubeApi, now: float) -> None:
        """Annotate the pods of each gateway whose scheduled refresh is due."""
        async with asyncio.TaskGroup() as group:
            for key, due in self._due.items():
                if due[0][0] <= now:
                    group.create_task(_annotate(kube, *key, due.pop(0)[1]))
            self._due = {key: due for key, due in self._due.items() if due}


async def _annotate(kube: KubeApi, namespace: str, gateway: str, version: str) -> None:
    patch = {"namespace": namespace, "annotations": {ANNOTATION_CONFIG_VERSION: version}}
    try:
        for pod in (await kube.list(POD, namespace, {LABEL_GATEWAY: gateway})).items:
            if not pod["metadata"].get("deletionTimestamp"):
                await kube.apply(POD, {"metadata": {"name": pod["metadata"]["name"], **patch}})
    except KubeError as error:
        log.warning("gateway pods not refreshed", extra={"gateway": gateway, "error": str(error)})
