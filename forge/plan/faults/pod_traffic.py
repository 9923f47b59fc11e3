"""Describe a network fault between pods, and build its iptables rules. No I/O.

The rules lie in the mangle table of each target pod's node. There, packets carry the real addresses of pods
in both directions, also on their way through a Service. Rules in the pod's own network namespace would see
only the ClusterIP, and let those calls pass.

Each fault has two chains of its own, so several faults overlap, and each ends without touching the others.
pod_refusal.py has the rules of `fault refuse`.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from praxis_frozen import Frozen

API_SERVER: Final = "api"
"""The name that stands for a cluster's API server as the peer of a network fault, as in `east/api`."""

_NEIGHBOUR_DISCOVERY = (135, 136)
"""The ICMPv6 types of neighbour discovery, IPv6's counterpart of ARP, which a fault never drops.

Without them, the node could not reach the pod, and the kubelet's probes would fail.
"""


class PodPlace(Frozen):
    """A running pod, with its node and its IPv4 and IPv6 addresses."""

    namespace: str
    name: str
    uid: str
    node: str
    addresses: tuple[str, ...]


class PodTraffic(Frozen):
    """A network fault between pods: its direction and packet loss, and the pods that its rules cover.

    Attributes:
        target: The workload or pod, as `fault list` writes it.
        peers: The workloads and pods on the other side, `CLUSTER/api`, or for a refusal `host`. Empty for
            all traffic.
        direction: `both`, or `out` or `in` as seen from the target.
        loss: The share of packets to drop, up to 1.
        chain: The name prefix of the fault's iptables chains.
        api_endpoints: The addresses and ports of the API server, if that is a peer.
        node_runs: The container id and start time of each target pod's node. A node's restart deletes the
            rules.
        api_nodes: Each address of a node that runs an API server, with the node's name first, if that is a
            peer. These nodes get rules too, against its calls to webhooks.
        refuses: True if the fault resets and refuses connections instead of dropping packets.
        pod_subnets: The cluster's subnets for pods, if `host` is a peer. It stands for all other callers.
    """

    target: str
    peers: tuple[str, ...]
    direction: str
    loss: float
    chain: str
    pods: tuple[PodPlace, ...]
    peer_pods: tuple[PodPlace, ...] = ()
    api_endpoints: tuple[tuple[str, int], ...] = ()
    node_runs: tuple[tuple[str, str], ...] = ()
    api_nodes: tuple[tuple[str, str], ...] = ()
    refuses: bool = False
    pod_subnets: tuple[str, ...] = ()

    @property
    def peer_workloads(self) -> list[str]:
        return [peer for peer in self.peers if peer.count("/") > 1]

    @property
    def table(self) -> str:
        return "filter" if self.refuses else "mangle"

    @property
    def nodes(self) -> list[str]:
        return sorted({pod.node for pod in self.pods} | {node for node, _ in self.api_nodes})

    @property
    def sent_chain(self) -> str:
        return f"{self.chain}-OUT"

    @property
    def received_chain(self) -> str:
        return f"{self.chain}-IN"

    @property
    def jumps(self) -> list[tuple[str, str]]:
        """Pairs of a built-in iptables chain and the fault's own chain to which it jumps.

        INPUT is included for a pod's calls to an API server on its own node.
        """
        if self.refuses:
            return [("FORWARD", self.received_chain), ("OUTPUT", self.received_chain)]
        return [
            ("FORWARD", self.sent_chain),
            ("INPUT", self.sent_chain),
            ("POSTROUTING", self.received_chain),
        ]


class PodRoute(Frozen):
    """A node's route to one pod: the pod's veth device, and the source address of the kubelet's probes."""

    device: str
    node_address: str

    def probes_of(self, address: str) -> str:
        """Return the iptables match for the kubelet's probes of the pod with this address.

        They go from the node straight to the pod. A call through a Service began elsewhere.
        """
        return f"-m conntrack --ctorigsrc {self.node_address} --ctorigdst {address}"


def chain_name(environment_id: str, fault_name: str) -> str:
    """Return the iptables chain prefix of a fault: unique to the lab and fault, and short enough.

    iptables allows 28 characters in a chain's name.
    """
    return "FORGE-POD-" + hashlib.sha256(f"{environment_id} {fault_name}".encode()).hexdigest()[:12]


def is_ipv6(address: str) -> bool:
    return ":" in address


def rules(traffic: PodTraffic, routes: Mapping[str, PodRoute], *, for_ipv6: bool) -> list[str]:
    """Return a pod network fault's iptables rules for one node and IP family, as `iptables-restore` lines.

    Args:
        routes: The route to each address of the target pods on that node.
    """
    lines = []
    for pod in traffic.pods:
        for address in pod.addresses:
            if address not in routes or is_ipv6(address) != for_ipv6:
                continue
            device = routes[address].device
            if traffic.direction != "in":
                start = f"-A {traffic.sent_chain} -i {device}"
                lines += _rules_of_pod(start, traffic, address, routes[address], peer_side="d")
            if traffic.direction != "out":
                start = f"-A {traffic.received_chain} -o {device}"
                lines += _rules_of_pod(start, traffic, address, routes[address], peer_side="s")
    return lines


def _rules_of_pod(
    start: str, traffic: PodTraffic, address: str, route: PodRoute, peer_side: str
) -> list[str]:
    """Return the iptables rules that drop one pod's packets in one direction.

    Args:
        peer_side: `d` if the peer is a packet's destination, and `s` if it is the source.
    """
    drop = _drop(traffic)
    lines = []
    if is_ipv6(address):
        lines += [f"{start} -p ipv6-icmp --icmpv6-type {kind} -j RETURN" for kind in _NEIGHBOUR_DISCOVERY]
    if traffic.peers:
        return lines + [f"{start} {match} {drop}" for match in _peer_matches(traffic, address, peer_side)]
    return [*lines, f"{start} {route.probes_of(address)} -j RETURN", f"{start} {drop}"]


def webhook_rules(traffic: PodTraffic, node: str, *, for_ipv6: bool) -> list[str]:
    """Return the rules that drop the calls of the API server on *node* to the target pods, as to webhooks.

    Only that node can tell them from the calls that it forwards from a node port. The kubelet's probes have
    another source address, and pass.
    """
    sources = [one for name, one in traffic.api_nodes if name == node and is_ipv6(one) == for_ipv6]
    lines = []
    for source, pod in product(sources, traffic.pods):
        drop = f"-p tcp -m conntrack --ctorigsrc {source} {_drop(traffic)}"
        for address in (one for one in pod.addresses if is_ipv6(one) == for_ipv6):
            if traffic.direction != "in":
                lines.append(f"-A {traffic.sent_chain} -s {address} {drop}")
            if traffic.direction != "out":
                lines.append(f"-A {traffic.received_chain} -d {address} {drop}")
    return lines


def _drop(traffic: PodTraffic) -> str:
    if traffic.loss < 1:
        return f"-m statistic --mode random --probability {traffic.loss:.9f} -j DROP"
    return "-j DROP"


def _peer_matches(traffic: PodTraffic, own_address: str, side: str) -> Iterator[str]:
    for peer in traffic.peer_pods:
        for address in peer.addresses:
            if address != own_address and is_ipv6(address) == is_ipv6(own_address):
                yield f"-{side} {address}"
    for address, port in traffic.api_endpoints:
        if is_ipv6(address) == is_ipv6(own_address):
            yield f"-{side} {address} -p tcp --{side}port {port}"


def pod_change(recorded: Sequence[PodPlace], present: Sequence[PodPlace]) -> str:
    """Describe how the present pods differ from those for which a fault's iptables rules were written.

    Returns an empty string if they are the same.
    """
    present_by_uid = {pod.uid: pod for pod in present}
    for pod in recorded:
        if pod.uid not in present_by_uid:
            return f"the pod {pod.name} was deleted or replaced"
        if present_by_uid[pod.uid].addresses != pod.addresses:
            return f"the pod {pod.name} has a new address"
    known = {pod.uid for pod in recorded}
    for pod in present:
        if pod.uid not in known:
            return f"the pod {pod.name} started after the fault began"
    return ""


def why_unsupported_proxy(settings: Mapping[str, object] | None) -> str:
    """Return why traffic through Kubernetes Services might bypass a pod fault's iptables rules, or "".

    *settings* is kube-proxy's configuration, or None if the cluster has no kube-proxy.
    """
    if settings is None:
        return "there is no kube-proxy, and another implementation of Services may bypass iptables"
    mode = str(settings.get("mode") or "iptables")
    if mode not in ("iptables", "nftables"):
        return f"kube-proxy runs in {mode.upper()} mode, in which the node hides the pod behind a Service"
    of_mode = settings.get(mode)
    if isinstance(of_mode, Mapping) and of_mode.get("masqueradeAll"):
        return "kube-proxy has `masqueradeAll`, which hides the caller of a Service"
    return ""
