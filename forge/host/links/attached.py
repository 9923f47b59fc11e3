"""Apply network faults to the containers of an attached Compose project, which may have several networks."""

from collections.abc import Callable, Iterator, Mapping
from ipaddress import ip_network
from pathlib import Path

from forge.host.engine import Engine
from forge.host.engine.models import ContainerInfo
from forge.host.links import tc
from forge.host.links.addresses import network_addresses
from forge.host.links.applied import Applied
from forge.host.links.containers import ContainerLinks, Member, classes_of
from forge.host.links.refusals import Containers
from forge.plan.faults.links import OTHERS, Paths, Topology
from forge.plan.impairment import CUT, Impairment
from forge.plan.values import Key


class AttachedLinks(ContainerLinks):
    """Applies network faults to an attached Compose project, on every network of its containers.

    Args:
        containers: Returns the project's containers as they are now.
    """

    def __init__(
        self, state_dir: Path, engine: Engine, containers: Callable[[], Mapping[Key, ContainerInfo]]
    ) -> None:
        super().__init__(state_dir, engine, images=tuple)
        self._project = containers

    def has_met_traffic(self, wanted: Topology, paths: Paths, since: float) -> bool:
        to_others = {(sender, OTHERS): how for (sender, _), how in paths.items()}
        return super().has_met_traffic(wanted, {**paths, **to_others}, since)

    def _containers(self, wanted: Topology) -> Containers:  # noqa: ARG002 - Compose's labels say which they are
        return list(self._project().items())

    def _members(self, wanted: Topology, found: Containers) -> list[Member]:
        running = {key: container for key, container in found if container.is_up}
        known = self._file.read()
        members = []
        for key, container in running.items():
            applied = known.get(container.name, Applied())
            is_isolated = (key, OTHERS) in wanted.held
            # The catch-all classes alone isolate a container, and also cover a peer that changes its address.
            peers = {} if is_isolated else running
            interfaces = {peer: list(_shared_interfaces(other, container)) for peer, other in peers.items()}
            classes = classes_of(key, container, wanted, interfaces, applied)
            if key in wanted.to_all_others:
                classes += (_class_of_others(tc.OUT, container, wanted.to_all_others[key]),)
            if is_isolated:
                classes += (_class_of_others(tc.IN, container, CUT),)
            members.append(Member(key, container, applied, classes))
        return members

    def _run(self, member: Member, script: str) -> tuple[str, str]:
        return super()._run(member, tc.on_every_interface(script))


def _shared_interfaces(peer: ContainerInfo, own: ContainerInfo) -> Iterator[tc.Interface]:
    for name, network in sorted(peer.networks.items()):
        if name in own.networks:
            yield tc.Interface(ipv4=network.ip_address or "", ipv6=network.global_ipv6_address or "")


def _class_of_others(device: str, container: ContainerInfo, how: Impairment) -> tc.TrafficClass:
    """Return a `tc` traffic class for every address in the container's networks except the gateways.

    The gateways are left out because this machine's requests come from them.
    """
    ranges: list[str] = []
    for one in network_addresses(container):
        others = one.subnet.address_exclude(ip_network(one.gateway))  # type: ignore[arg-type]  # one family
        ranges += map(str, sorted(others))
    return tc.last_class(device, OTHERS, ranges, how)
