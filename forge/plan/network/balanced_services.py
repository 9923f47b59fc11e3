"""Read the addresses of a cluster's LoadBalancer Services from their objects. No I/O."""

from collections.abc import Iterable

from forge.plan.objects import Object
from praxis_frozen import Frozen


class BalancedService(Frozen):
    """A Service of type LoadBalancer. `addresses` is empty while it waits for one."""

    cluster: str
    namespace: str
    name: str
    addresses: tuple[str, ...]
    ports: tuple[int, ...]

    @property
    def endpoints(self) -> list[str]:
        """Each address with the Service's ports, as in `10.0.0.1:80,443`."""
        hosts = (f"[{address}]" if ":" in address else address for address in self.addresses)
        ports = ",".join(map(str, dict.fromkeys(self.ports)))  # a port may be listed for TCP and for UDP
        return [f"{host}:{ports}" for host in hosts]


def balanced_services(cluster: str, services: Iterable[Object]) -> list[BalancedService]:
    found = []
    for service in services:
        if service["spec"].get("type") != "LoadBalancer":
            continue
        ingress = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
        addresses = tuple(filter(None, (one.get("ip") or one.get("hostname") for one in ingress)))
        ports = tuple(one["port"] for one in service["spec"].get("ports") or ())
        metadata = service["metadata"]
        found.append(BalancedService(cluster, metadata["namespace"], metadata["name"], addresses, ports))
    return found
