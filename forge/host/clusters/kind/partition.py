"""Cut a KIND cluster off from the lab network with firewall rules inside its nodes.

Packets to and from the lab's subnets are dropped, except those of the cluster's own nodes and of the
network's gateway, through which this machine reaches the API server. On a flat network, packets to and from
the other clusters' pod and Service ranges are dropped too. routes.py keeps those ranges in the chain
FORGE-PEERS.
"""

import re
from collections.abc import Sequence
from itertools import product

from forge.errors import OperationFailed
from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.paused import require_none_paused
from forge.host.engine import Engine

# The mangle table sees a packet before kube-proxy translates or accepts it.
_HEAL = r"""
set -e
family=$1 tables=$2
shift 2
rule() { "$tables" -w -t mangle "$@"; }
rule -S >/dev/null
for chain in PREROUTING POSTROUTING; do
  if rule -S FORGE-$chain >/dev/null 2>&1; then
    while rule -D $chain -j FORGE-$chain 2>/dev/null; do :; done
    rule -F FORGE-$chain
    rule -X FORGE-$chain
  fi
done
rule -X FORGE-PEERS 2>/dev/null || : in use by a flat network
"""
# The remaining arguments are the addresses of the cluster's nodes.
_CUT = r"""
gateway=$(ip $family route show default | head -n 1 | cut -d' ' -f3)
subnet=$(ip $family route show dev eth0 proto kernel | grep -v ^fe80 | head -n 1 | cut -d' ' -f1)
rule -N FORGE-PREROUTING
rule -N FORGE-POSTROUTING
for peer in "$gateway" "$@"; do
  rule -A FORGE-PREROUTING -s "$peer" -j RETURN
  rule -A FORGE-POSTROUTING -d "$peer" -j RETURN
done
rule -N FORGE-PEERS 2>/dev/null || : exists
rule -A FORGE-PREROUTING -j FORGE-PEERS
rule -A FORGE-POSTROUTING -j FORGE-PEERS
rule -A FORGE-PREROUTING -i eth0 -s "$subnet" -j DROP
rule -A FORGE-POSTROUTING -o eth0 -d "$subnet" -j DROP
rule -I PREROUTING -j FORGE-PREROUTING
rule -I POSTROUTING -j FORGE-POSTROUTING
"""
_COUNTERS = r"""
for tables in iptables ip6tables; do
  for chain in FORGE-PREROUTING FORGE-POSTROUTING FORGE-PEERS; do
    $tables -w -t mangle -L $chain -n -v -x 2>/dev/null || : no such chain
  done
done
"""
_HAS_DROPPED = re.compile(r"^\s*[1-9]\d*\s+\d+\s+DROP\b", re.MULTILINE)


def has_dropped_packets(engine: Engine, present: Sequence[nodes.Node]) -> bool:
    """Return whether the current partition's firewall rules have dropped a packet on any node."""
    for node in present:
        if node.running and _HAS_DROPPED.search(engine.exec(node.id, ("sh", "-c", _COUNTERS)).out):
            return True
    return False


def set_partitioned(
    engine: Engine, cluster: str, present: Sequence[nodes.Node], *, partitioned: bool
) -> None:
    """Partition or reconnect a cluster, with firewall rules on each of its running nodes.

    Raises OperationFailed FG0789, or FG0796 if a paused node may still have the rules.
    """
    if not partitioned:
        require_none_paused(engine, present, f"cannot reconnect cluster {cluster}")
    running = [node for node in present if node.running]
    found = engine.inspect_containers([node.id for node in running])
    families = [("-4", "iptables", *(c.address for c in found if c.address))]
    if ipv6 := [n.global_ipv6_address for c in found for n in c.networks.values() if n.global_ipv6_address]:
        families.append(("-6", "ip6tables", *ipv6))
    script = _HEAL + _CUT if partitioned else _HEAL
    for node, family in product((n for n in running if n.role != "external-load-balancer"), families):
        result = engine.exec(node.id, ("sh", "-c", script, "sh", *family))
        if result.code != 0:
            raise OperationFailed(
                "FG0789",
                f"cannot change the firewall of node {node.name}",
                why=result.text.splitlines()[-1] if result.text else "iptables did not finish",
                hint=f"inspect it with: {engine.runtime} exec {node.name} {family[1]} -t mangle -S",
                changed=True,
            )
