"""The kube-proxy equivalent, which forwards each Service address and port to the Service's endpoints.

Each address and port has its own relay, a TCP or UDP proxy. A relay without ready endpoints does not listen,
so connections are refused immediately. A bind failure is reported once as a Service event and retried.
"""

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import dataclass, field

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Event, Json
from forge.embedded.lb import balancer, frontends, pools
from forge.embedded.lb.frontends import Address, Frontend
from forge.embedded.lb.impairments import Links
from forge.embedded.lb.interface import NetworkInterface
from forge.embedded.lb.partition import Partition
from forge.embedded.node.objects import SERVICES, SLICES, ObjectClient, name_of
from forge.embedded.node.recorder import EventRecorder
from forge.embedded.process.relays.relay import TcpRelay
from forge.embedded.process.relays.shapers import BLOCKED, DIRECT, Route
from forge.embedded.process.relays.udp_relay import UdpRelay

log = logging.getLogger(__name__)
_RETRY_S = 2.0


@dataclass(slots=True)
class ServiceProxy:
    """The controller that keeps a relay for each Service address and port, like kube-proxy.

    `node` is the address for node ports; `interface` is None for loopback.
    """

    cluster: Cluster
    loop: asyncio.AbstractEventLoop
    node: str
    pool: str = ""
    interface: NetworkInterface | None = None
    partition: Partition | None = None
    links: Links | None = None
    name: str = "proxy"
    debounce_s: float = 0.0
    _relays: dict[Frontend, TcpRelay | UdpRelay] = field(default_factory=dict)
    _backends: dict[Frontend, tuple[Address, ...]] = field(default_factory=dict)
    _reported: set[Frontend] = field(default_factory=set)

    def wants(self, event: Event) -> bool:
        kinds = (SERVICES, SLICES, balancer.POOLS, balancer.ADVERTISEMENTS)
        return event.record.key.resource in kinds

    def step(self) -> float | None:
        objects = ObjectClient(self.cluster, self.name)
        present = balancer.all_pools(self.cluster, pools.parse_pool(self.pool))
        services = objects.all(SERVICES)
        wanted = frontends.frontends(services, objects.all(SLICES), present, self.node)
        for gone in [f for f in self._relays if f not in wanted]:
            self._relays.pop(gone).close()
            self._backends.pop(gone, None)
            self._reported.discard(gone)
        self._sync_interface(services, present)
        failed = [f for f, (backends, service) in wanted.items() if not self._route(f, backends, service)]
        return _RETRY_S if failed else None

    def reload_network(self) -> None:
        """Reload the partition and link files, and apply them to new and open connections."""
        for rules in (self.partition, self.links):
            if rules is not None:
                rules.reload(self._recheck)

    def _recheck(self) -> None:
        for relay in self._relays.values():
            relay.recheck()

    def close(self) -> None:
        for relay in self._relays.values():
            relay.close()
        self._relays.clear()
        if self.interface is not None:
            self.interface.hold(())

    def _sync_interface(self, services: Sequence[Json], present: Sequence[pools.AddressPool]) -> None:
        """Make the network interface hold the advertised load-balancer addresses, dropping stale ones.

        This must happen before they are bound. Nothing is done if there is no interface.
        """
        if self.interface is None:
            return
        wanted = [
            address for service in services for address in frontends.advertised_addresses(service, present)
        ]
        for address, why in self.interface.hold(wanted).items():
            log.warning("address not put on the interface", extra={"address": address, "reason": why})

    def _route(self, frontend: Frontend, backends: tuple[Address, ...], service: Json) -> bool:
        """Point the relay of one Service address at its *backends*, creating the relay if needed.

        Returns False if the relay cannot listen, which is also reported once as an event on the Service.
        """
        if self._backends.get(frontend) == backends:
            return True
        relay = self._relays.get(frontend)
        if relay is None:
            relay = self._relays[frontend] = self._relay(frontend, service)
        try:
            relay.set_endpoints(backends)
        except OSError as error:
            self._backends.pop(frontend, None)
            self._report(frontend, service, error)
            return False
        self._backends[frontend] = backends
        self._reported.discard(frontend)
        return True

    def _relay(self, frontend: Frontend, service: Json) -> TcpRelay | UdpRelay:
        listen, protocol = (frontend.address, frontend.port), frontend.protocol.lower()
        # A cluster IP is for the cluster's own pods, whose frequent connections need no costly lookup.
        is_internal = frontend.address == service["spec"].get("clusterIP")

        def route(client: Address) -> Route:
            if is_internal:
                return DIRECT
            if self.partition is not None and self.partition.blocks(protocol, client, listen):
                return BLOCKED
            return DIRECT if self.links is None else self.links.route(protocol, client, listen)

        if frontend.protocol == "UDP":
            return UdpRelay(self.loop, listen, route)
        return TcpRelay(self.loop, [listen], route=route)

    def _report(self, frontend: Frontend, service: Json, error: OSError) -> None:
        if frontend in self._reported:
            return
        self._reported.add(frontend)
        message = f"cannot listen on {frontend.address}:{frontend.port}/{frontend.protocol}: {error.strerror}"
        log.warning("service not reachable", extra={"service": name_of(service), "reason": message})
        EventRecorder(self.cluster, self.name).warn(service, "FailedToListen", message)
