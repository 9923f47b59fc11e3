"""The controller that assigns IP addresses from the address pools to LoadBalancer Services."""

from dataclasses import dataclass, field

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Event, Json
from forge.embedded.lb import pools
from forge.embedded.node.objects import SERVICES, ObjectClient, is_terminating, name_of, namespace_of
from forge.embedded.node.recorder import EventRecorder

POOLS = "ipaddresspools.metallb.io"
ADVERTISEMENTS = "l2advertisements.metallb.io"


def all_pools(cluster: Cluster, start: pools.AddressPool | None) -> tuple[pools.AddressPool, ...]:
    """List the load-balancer address pools: those of IPAddressPool objects, then *start* from `--lb-pool`."""
    objects = ObjectClient(cluster, "metallb-controller")
    result = pools.of_objects(objects.all(POOLS), objects.all(ADVERTISEMENTS))
    return (*result, start) if start is not None else result


@dataclass(slots=True)
class LoadBalancerController:
    """The controller that assigns addresses to LoadBalancer Services, as MetalLB does.

    `pool` is the value of `--lb-pool`, if any.
    """

    cluster: Cluster
    pool: str
    name: str = "metallb-controller"
    debounce_s: float = 0.0
    _start: pools.AddressPool | None = None
    _objects: ObjectClient = field(init=False)
    _recorder: EventRecorder = field(init=False)
    _last_errors: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._objects = ObjectClient(self.cluster, self.name)
        self._recorder = EventRecorder(self.cluster, self.name)
        self._start = pools.parse_pool(self.pool)

    def wants(self, event: Event) -> bool:
        return event.record.key.resource in (SERVICES, POOLS, ADVERTISEMENTS)

    def step(self) -> float | None:
        present = all_pools(self.cluster, self._start)
        services = [s for s in self._objects.all(SERVICES) if not is_terminating(s)]
        mine = [s for s in services if pools.wants_address(s)]
        taken = {address: _service_key(s) for s in reversed(mine) for address in pools.current(s)}
        # Services that already have an address go first, so that they keep it.
        for service in sorted(mine, key=lambda s: not pools.current(s)):
            allocation = pools.choose(service, present, taken)
            for address in pools.current(service):
                if address != allocation.address and taken.get(address) == _service_key(service):
                    del taken[address]
            if allocation.address:
                taken[allocation.address] = _service_key(service)
            self._write_status(service, allocation)
        return None

    def _write_status(self, service: Json, allocation: pools.Allocation) -> None:
        ingress = [{"ip": allocation.address, "ipMode": "VIP"}] if allocation.address else []
        before = pools.current(service)
        if before != [i["ip"] for i in ingress]:
            status = {
                **(service.get("status") or {}),
                "loadBalancer": {"ingress": ingress} if ingress else {},
            }
            self._objects.put_status(SERVICES, service, status)
        if allocation.why and self._last_errors.get(_service_key(service)) != allocation.why:
            message = f'Failed to allocate IP for "{_service_key(service)}": {allocation.why}'
            self._recorder.warn(service, "AllocationFailed", message)
        elif allocation.address and allocation.address not in before:
            self._recorder.note(service, "IPAllocated", f'Assigned IP ["{allocation.address}"]')
        self._last_errors[_service_key(service)] = allocation.why


def _service_key(service: Json) -> str:
    return f"{namespace_of(service)}/{name_of(service)}"
