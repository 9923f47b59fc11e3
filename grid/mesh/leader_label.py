"""Label the leader's Pod so that the gossip Service selects it.

A new leader unlabels other Pods first, so the Service never has two endpoints.
"""

import logging
from dataclasses import dataclass
from typing import Final

from grid.contract.names import GROUP
from grid.kube.api import POD, KubeApi

log = logging.getLogger(__name__)
LABEL_MESH: Final = f"{GROUP}/mesh"
LEADER: Final = "leader"


@dataclass(slots=True)
class LeaderLabel:
    """Keeps the label that the gossip Service selects on the leading operator's Pod only.

    `pod` is this replica's Pod name. If it is empty, nothing is labelled.
    """

    kube: KubeApi
    namespace: str
    pod: str

    async def ensure(self) -> None:
        """Put the leader label on this replica's Pod, and remove it from all others. Raises KubeError."""
        if not self.pod:
            return
        marked = await self.kube.list(POD, self.namespace, {LABEL_MESH: LEADER})
        names = {str(pod["metadata"]["name"]) for pod in marked.items}
        for name in sorted(names - {self.pod}):
            await self._label(name, {})
            log.info("mark taken from another", extra={"instance": name})
        if self.pod not in names:
            await self._label(self.pod, {LABEL_MESH: LEADER})

    async def _label(self, name: str, labels: dict[str, str]) -> None:
        """Set our labels on a Pod. Server-side apply removes any that we own and omit."""
        await self.kube.apply(
            POD, {"metadata": {"name": name, "namespace": self.namespace, "labels": labels}}
        )
