"""Cut a KIND cluster off from the lab network with firewall rules inside its nodes.

Packets to and from the lab's subnet are dropped, except those of the cluster's own nodes and of the network's
gateway, through which this machine reaches the API server.
"""

from __future__ import annotations

from forge.errors import OperationFailed
from forge.host.clusters.kind import nodes
from forge.host.engine import Engine

# The mangle table sees a packet before kube-proxy translates or accepts it.
_HEAL = r"""
set -e
rule() { iptables -w -t mangle "$@"; }
rule -S >/dev/null
for chain in PREROUTING POSTROUTING; do
  if rule -S FORGE-$chain >/dev/null 2>&1; then
    while rule -D $chain -j FORGE-$chain 2>/dev/null; do :; done
    rule -F FORGE-$chain
    rule -X FORGE-$chain
  fi
done
"""
# Its arguments are the addresses of the cluster's nodes.
_CUT = r"""
gateway=$(ip -4 route show default | cut -d' ' -f3)
subnet=$(ip -4 route show dev eth0 scope link | head -n 1 | cut -d' ' -f1)
rule -N FORGE-PREROUTING
rule -N FORGE-POSTROUTING
for peer in "$gateway" "$@"; do
  rule -A FORGE-PREROUTING -s "$peer" -j RETURN
  rule -A FORGE-POSTROUTING -d "$peer" -j RETURN
done
rule -A FORGE-PREROUTING -i eth0 -s "$subnet" -j DROP
rule -A FORGE-POSTROUTING -o eth0 -d "$subnet" -j DROP
rule -I PREROUTING -j FORGE-PREROUTING
rule -I POSTROUTING -j FORGE-POSTROUTING
"""


def set_partitioned(engine: Engine, cluster: str, *, partitioned: bool) -> None:
    """Add or remove the rules on every running node. Raises OperationFailed FG0789."""
    running = [node for node in nodes.find(engine, cluster).get(cluster, ()) if node.running]
    addresses = [c.address for c in engine.inspect_containers([n.id for n in running]) if c.address]
    script = _HEAL + _CUT if partitioned else _HEAL
    for node in (node for node in running if node.role != "external-load-balancer"):
        result = engine.exec(node.id, ("sh", "-c", script, "sh", *addresses))
        if result.code != 0:
            raise OperationFailed(
                "FG0789",
                f"cannot change the firewall of node {node.name}",
                why=result.text.splitlines()[-1] if result.text else "iptables did not finish",
                hint=f"inspect it with: {engine.runtime} exec {node.name} iptables -t mangle -S",
                changed=True,
            )
