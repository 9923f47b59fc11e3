"""Describe a network fault between pods, and build its iptables rules. No I/O.

The rules lie in the mangle table of each target pod's node. There, packets carry the real addresses of pods
in both directions, also on their way through a Service. Rules in the pod's own network namespace would see
only the ClusterIP, and let those calls pass.

Each fault has two chains of its own, so several faults overlap, and each ends without touching the others.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

API_SERVER: Final = "api"
"""The name that stands for a cluster's API server as the peer of a network fault, as in `east/api`."""

_NEIGHBOUR_DISCOVERY = (135, 136)
"""The ICMPv6 types of neighbour discovery, IPv6's counterpart of ARP, which a fault never drops.

Without them, the node could not reach the pod, and the kubelet's probes would fail.
"""


@dataclass(frozen=True, slots=True)
class PodPlace:
    """A running pod, with its node and its IPv4 and IPv6 addresses."""

    namespace: str
    name: str
    uid: str
    node: str
    addresses: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class PodTraffic:
    """A network fault between pods: its direction and packet loss, and the pods that its rules cover.

    Attributes:
        target: The workload or pod, as `fault list` writes it.
        peers: The workloads and pods on the other side, or `CLUSTER/api`. Empty for all traffic.
        direction: `both`, or `out` or `in` as seen from the target.
        loss: The share of packets to drop, up to 1.
        chain: The name prefix of the fault's iptables chains.
        api_endpoints: The addresses and ports of the API server, if that is a peer.
        node_runs: The container id and start time of each target pod's node. A node's restart deletes the
            rules.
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

    @property
    def nodes(self) -> list[str]:
        return sorted({pod.node for pod in self.pods})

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
        return [
            ("FORWARD", self.sent_chain),
            ("INPUT", self.sent_chain),
            ("POSTROUTING", self.received_chain),
        ]


@dataclass(frozen=True, slots=True)
class PodRoute:
    """A node's route to one pod: the pod's veth device, and the source address of the kubelet's probes."""

    device: str
    node_address: str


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
    drop = "-j DROP"
    if traffic.loss < 1:
        drop = f"-m statistic --mode random --probability {traffic.loss:.9f} {drop}"
    lines = []
    if is_ipv6(address):
        lines += [f"{start} -p ipv6-icmp --icmpv6-type {kind} -j RETURN" for kind in _NEIGHBOUR_DISCOVERY]
    if traffic.peers:
        return lines + [f"{start} {match} {drop}" for match in _peer_matches(traffic, address, peer_side)]
    # The kubelet's probes go from the node straight to the pod. A call through a Service began elsewhere.
    is_probe = f"-m conntrack --ctorigsrc {route.node_address} --ctorigdst {address}"
    return [*lines, f"{start} {is_probe} -j RETURN", f"{start} {drop}"]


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
