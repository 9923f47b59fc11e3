"""Write and check the routes and firewall rules of a flat network inside KIND nodes.

On a flat network, pods reach the pods and Services of other clusters directly, under their own addresses. All
traffic between two clusters passes through the first control-plane node of each, its gateway. A reply
therefore returns through the node that translated a Service address, and pod traffic need not be masqueraded.

Two programs would still masquerade it. kindnetd does so for packets that leave the cluster's pod range, so an
ACCEPT rule is inserted before its rule. kube-proxy marks packets that reach a Service from outside that
range, so its mark is cleared again.
"""

from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network

from forge.errors import OperationFailed
from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.nodes import Node
from forge.host.engine import Engine
from forge.plan.resources import RoutesResource
from praxis_frozen import Frozen

_PROTOCOL = "70"
"""The routing protocol number that marks Forge's routes. No routing daemon uses this number."""
_JUMP = "-A POSTROUTING -j FORGE-FLAT"
_READ = f"""
set -e
ip -4 route show proto {_PROTOCOL}
for table in nat mangle; do
  rules=$(iptables -w -t $table -S)
  echo "$rules" | sed -nE "s/^(-A FORGE-(FLAT|PEERS) .*|{_JUMP})$/$table &/p"
done
"""


class _NodeRoutes(Frozen):
    """The routes and firewall rules of one KIND node.

    Attributes:
        routes: The next hop for each pod or Service CIDR of another cluster. None stands for a blackhole
            route, which is used while a cluster is down.
        rules: Forge's iptables rules, each as its table's name followed by its `iptables -S` line.
    """

    routes: Mapping[str, str | None]
    rules: Sequence[str]


def set_routes(
    engine: Engine, members: Mapping[str, Sequence[Node]], cluster: str, wanted: RoutesResource | None
) -> None:
    """Set a cluster's flat-network routes and firewall rules on its running nodes.

    If *wanted* is None, they are removed. *members* has the nodes of each cluster.
    """
    for node, target in _targets(engine, members, cluster, wanted).items():
        found = _read(engine, node)
        if found != target:
            _run(engine, node, _script(found, target))


def find_drift(engine: Engine, members: Mapping[str, Sequence[Node]], wanted: RoutesResource) -> str:
    """Describe the first flat-network route or firewall rule on a running node that is not as wanted.

    Returns an empty string if all of them match.
    """
    for node, target in _targets(engine, members, wanted.own.name, wanted).items():
        found = _read(engine, node)
        for peer in wanted.peers:
            for cidr in (peer.pods, peer.services):
                if cidr not in found.routes:
                    return f"node {node.name} has no route to {cidr} of cluster {peer.name}"
                if target.routes[cidr] not in (None, found.routes[cidr]):
                    return f"node {node.name} does not route {cidr} via {target.routes[cidr]}"
        if found.rules != target.rules:
            return f"the firewall rules of node {node.name} were changed"
    return ""


def _targets(
    engine: Engine, members: Mapping[str, Sequence[Node]], cluster: str, wanted: RoutesResource | None
) -> dict[Node, _NodeRoutes]:
    addresses = nodes.addresses(engine, [node for found in members.values() for node in found])
    own = [node for node in members[cluster] if node in addresses]
    if wanted is None or not wanted.peers:
        return dict.fromkeys(own, _NodeRoutes({}, []))
    subnet, gateways = IPv4Network(wanted.subnet), {}
    for name, found in members.items():
        address = next((addresses.get(node) for node in found if node.role == "control-plane"), None)
        gateways[name] = address if address and IPv4Address(address) in subnet else None
    return {node: _NodeRoutes(next_hops(addresses[node], gateways, wanted), _rules(wanted)) for node in own}


def next_hops(
    address: str, gateways: Mapping[str, str | None], wanted: RoutesResource
) -> dict[str, str | None]:
    """Return the next hop to each pod and Service range of the other clusters, for the node at *address*.

    *gateways* has the address of each cluster's gateway node, or None while that cluster is down.
    """
    own_gateway = gateways[wanted.own.name]
    hops = {}
    for peer in wanted.peers:
        for cidr in (peer.pods, peer.services):
            hops[cidr] = gateways[peer.name] if address == own_gateway else own_gateway
    return hops


def _rules(wanted: RoutesResource) -> list[str]:
    """Return the iptables rules that each node needs so that pods of different clusters reach each other.

    Pod traffic keeps its source address. A node's own packets to another cluster are masqueraded, because the
    reply would otherwise go straight to that node and miss the gateway nodes. The chain FORGE-PEERS drops the
    other clusters' traffic, but nothing jumps to it until the cluster is partitioned.
    """
    pods, remote = wanted.own.pods, [cidr for peer in wanted.peers for cidr in (peer.pods, peer.services)]
    return [
        f"nat {_JUMP}",
        *(f"nat -A FORGE-FLAT -s {pods} -d {cidr} -j ACCEPT" for cidr in remote),
        *(f"nat -A FORGE-FLAT -d {cidr} -j MASQUERADE" for cidr in remote),
        f"nat -A FORGE-FLAT -s {wanted.subnet} -d {pods} -o eth0 -j MASQUERADE",
        f"mangle {_JUMP}",
        *(f"mangle -A FORGE-FLAT -s {p.pods} -d {pods} -j MARK --set-xmark 0x0/0x4000" for p in wanted.peers),
        *(f"mangle -A FORGE-PEERS {side} {cidr} -j DROP" for cidr in remote for side in ("-s", "-d")),
    ]


def _read(engine: Engine, node: Node) -> _NodeRoutes:
    routes: dict[str, str | None] = {}
    rules = []
    for line in _run(engine, node, _READ).splitlines():
        match line.split():
            case ["nat" | "mangle", *_]:
                rules.append(line.strip())
            case ["blackhole", cidr, *_]:
                routes[cidr] = None
            case [cidr, "via", address, *_]:
                routes[cidr] = address
            case _:  # edited by hand, so it counts as missing
                pass
    return _NodeRoutes(routes, rules)


def _script(found: _NodeRoutes, target: _NodeRoutes) -> str:
    """Return the shell script that changes a node's rules and routes from *found* to *target*.

    Each table's rules are replaced at once, so that no new connection sees half of them.
    """
    lines = ["set -e", "iptables-restore -w --noflush <<END"]
    for table, chains in (("nat", ["FORGE-FLAT"]), ("mangle", ["FORGE-FLAT", "FORGE-PEERS"])):
        lines += [f"*{table}", *(f":{chain} - [0:0]" for chain in chains)]
        lines += [_JUMP.replace("-A", "-D", 1)] * found.rules.count(f"{table} {_JUMP}")
        own = [rule.partition(" ")[2] for rule in target.rules if rule.startswith(table)]
        lines += [rule.replace("-A", "-I", 1) if rule == _JUMP else rule for rule in own]
        lines.append("COMMIT")
    lines.append("END")
    lines += [f"ip route del {cidr} proto {_PROTOCOL}" for cidr in found.routes if cidr not in target.routes]
    for cidr, via in target.routes.items():
        lines.append(
            f"ip route replace {f'{cidr} via {via}' if via else f'blackhole {cidr}'} proto {_PROTOCOL}"
        )
    return "\n".join(lines)


def _run(engine: Engine, node: Node, script: str) -> str:
    result = engine.exec(node.id, ("sh", "-c", script))
    if result.code != 0:
        raise OperationFailed(
            "FG0822",
            f"cannot manage the routes of node {node.name}",
            why=result.err.strip() or "the command did not finish",
            hint=f"inspect them with: {engine.runtime} exec {node.name} ip route",
        )
    return result.out
