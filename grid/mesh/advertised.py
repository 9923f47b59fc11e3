"""Follow the load balancer address of the Service through which other sites gossip with this one."""

import math
from dataclasses import dataclass

from grid.kube.api import SERVICE, KubeApi, KubeError
from grid.mesh.local_site import service_address
from grid.mesh.networks import POLL_S


@dataclass(slots=True)
class AdvertisedAddress:
    """Tracks a Service's load balancer address, as `host:port`, or "" until it has one.

    The last known address is kept after an API error, and after the Service is deleted.
    """

    kube: KubeApi
    namespace: str
    service: str
    address: str = ""
    _read_at: float = -math.inf

    async def refresh(self, now: float) -> str:
        if self.address and now - self._read_at < POLL_S:
            return self.address
        self._read_at = now
        try:
            service = await self.kube.get(SERVICE, self.service, self.namespace)
        except KubeError:
            return self.address
        if ports := (service.get("spec") or {}).get("ports"):
            self.address = service_address(service, ports[0]["port"]) or self.address
        return self.address
