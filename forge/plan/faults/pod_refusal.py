"""Build the iptables rules of `fault refuse` on pods, and choose the connections to reset. No I/O.

The rules lie in the filter table of each target pod's node, because REJECT works only there. They match the
pod's address and not its device, which a node's own call through a Service does not have yet at that point.
"""

from collections.abc import Mapping
from ipaddress import ip_address, ip_network

from forge.plan.faults.pod_traffic import PodRoute, PodTraffic, is_ipv6

_REJECT = "-p tcp --syn -j REJECT --reject-with tcp-reset"


def rules(traffic: PodTraffic, routes: Mapping[str, PodRoute], *, for_ipv6: bool) -> list[str]:
    """Return a refusal's rules for one node and IP family, as `iptables-restore` lines.

    Args:
        routes: The route to each address of the target pods on that node.
    """
    lines = []
    for address, route in routes.items():
        if is_ipv6(address) != for_ipv6:
            continue
        start = f"-A {traffic.received_chain} -d {address}"
        lines.append(f"{start} {route.probes_of(address)} -j RETURN")
        for peer in _peer_addresses(traffic):
            if is_ipv6(peer) == for_ipv6 and peer != address:
                lines.append(f"{start} -s {peer} {_REJECT}")
        lines += [f"{start} -s {one} -j RETURN" for one in traffic.pod_subnets if is_ipv6(one) == for_ipv6]
        if not traffic.peers or traffic.pod_subnets:
            lines.append(f"{start} {_REJECT}")
    return lines


def tally_rule(traffic: PodTraffic, resets: int) -> str:
    """Return the arguments that add a rule which matches no packet, and whose counter starts at *resets*.

    The node then has all of the fault's evidence, for any process of Forge to read.
    """
    return f"-A {traffic.received_chain} -c {resets} 0 -p tcp --dport 0 -j REJECT"


def is_refused(traffic: PodTraffic, route: PodRoute, source: str) -> bool:
    """Whether a refusal covers a connection that is no probe, given the source address that the pod sees."""
    if not traffic.peers or source in _peer_addresses(traffic):
        return True
    # A node gives its own address to what it forwards from a node port, and that address is in a pod subnet.
    is_pod = source != route.node_address and any(
        ip_address(source) in ip_network(one) for one in traffic.pod_subnets
    )
    return bool(traffic.pod_subnets) and not is_pod


def would_drop_resets(other: PodTraffic, refusal: PodTraffic) -> bool:
    """Whether another fault drops packets between a refusal's target and one of its peers."""
    if other.refuses:
        return False
    targets = set(refusal.pods)
    peers = set(refusal.peer_pods)
    if not targets.isdisjoint(other.pods) and not (
        other.peers and refusal.peers and peers.isdisjoint(other.peer_pods)
    ):
        return True
    cuts_a_peer = not refusal.peers or not peers.isdisjoint(other.pods)
    return cuts_a_peer and (not other.peers or not targets.isdisjoint(other.peer_pods))


def _peer_addresses(traffic: PodTraffic) -> list[str]:
    addresses: list[str] = []
    for pod in traffic.peer_pods:
        addresses += pod.addresses
    return addresses
