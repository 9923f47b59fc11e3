"""Cut one KIND node and its pods off from the network, with firewall rules inside that node.

This machine still reaches the node's ports. It calls from the network's gateway, or, with Docker Desktop,
from an address that only the node's default route covers. Other nodes and pods have routes of their own.
"""

from typing import Final

from forge.errors import OperationFailed
from forge.host.clusters.kind.nodes import Node
from forge.host.engine import Engine

# If only IPv4 were cut, the kubelet would reconnect over IPv6, and the node would stay ready.
_FOR_EACH_FAMILY: Final = """
set -e
on_family -4 iptables
if ip -6 -o address show scope global 2>/dev/null | grep -q ' eth[0-9]'; then on_family -6 ip6tables; fi
"""
# The rules match the interface and not the nodes' subnet, because pods' packets have other addresses.
# The mangle table sees a packet before kube-proxy translates or accepts it.
_CUT: Final = """
on_family() {
  gateway=$(ip $1 route show default | head -n 1 | cut -d' ' -f3)
  present=$($2 -w -t mangle -S)
  {
    printf '%s\\n' '*mangle' ':FORGE-NODE-IN - [0:0]' ':FORGE-NODE-OUT - [0:0]'
    [ -z "$gateway" ] || echo "-A FORGE-NODE-IN -s $gateway -j RETURN"
    [ -z "$gateway" ] || echo "-A FORGE-NODE-OUT -d $gateway -j RETURN"
    for routed in $(ip $1 route show | grep -v '^default' | grep ' dev eth' | cut -d' ' -f1); do
      echo "-A FORGE-NODE-IN -i eth+ -s $routed -j DROP"
      echo "-A FORGE-NODE-OUT -o eth+ -d $routed -j DROP"
    done
    for own in $(ip $1 -o address show scope global | sed -n 's/.* eth[0-9]* *inet6* \\([^/]*\\).*/\\1/p'); do
      printf -- "-A FORGE-NODE-%s -m conntrack --ctorigdst $own -j RETURN\\n" IN OUT
    done
    echo '-A FORGE-NODE-IN -i eth+ -j DROP'
    echo '-A FORGE-NODE-OUT -o eth+ -j DROP'
    case "$present" in *'-j FORGE-NODE-IN'*) ;; *) echo '-I PREROUTING -j FORGE-NODE-IN' ;; esac
    case "$present" in *'-j FORGE-NODE-OUT'*) ;; *) echo '-I POSTROUTING -j FORGE-NODE-OUT' ;; esac
    echo COMMIT
  } | $2-restore -w --noflush
}
"""
_HEAL: Final = """
on_family() {
  present=$($2 -w -t mangle -S)
  case "$present" in *FORGE-NODE-*) ;; *) return 0 ;; esac
  {
    printf '%s\\n' '*mangle' ':FORGE-NODE-IN - [0:0]' ':FORGE-NODE-OUT - [0:0]'
    echo "$present" | sed -n 's/^-A \\([A-Z]* -j FORGE-NODE-[A-Z]*\\)$/-D \\1/p'
    printf '%s\\n' '-X FORGE-NODE-IN' '-X FORGE-NODE-OUT' COMMIT
  } | $2-restore -w --noflush
}
"""
_LIST: Final = """
on_family() { echo "family $1"; $2 -w -t mangle -S; }
"""
_NEEDED_RULES: Final = (
    "-A PREROUTING -j FORGE-NODE-IN",
    "-A POSTROUTING -j FORGE-NODE-OUT",
    "-A FORGE-NODE-IN -i eth+ -j DROP",
    "-A FORGE-NODE-OUT -o eth+ -j DROP",
)


def cut(engine: Engine, node: Node) -> None:
    _run(engine, node, _CUT)


def heal(engine: Engine, node: Node) -> None:
    """Remove the partition's rules. This succeeds if there are none."""
    _run(engine, node, _HEAL)


def is_cut(engine: Engine, node: Node) -> bool:
    """Return whether the node has the partition's rules for each of its IP families."""
    listed = _run(engine, node, _LIST).splitlines()
    families = sum(line.startswith("family ") for line in listed)
    return all(listed.count(rule) >= families for rule in _NEEDED_RULES)


def _run(engine: Engine, node: Node, function: str) -> str:
    """Call a shell function on the node once for each IP family. Raises OperationFailed FG0789."""
    result = engine.exec(node.id, ("sh", "-c", function + _FOR_EACH_FAMILY))
    if result.code != 0:
        raise OperationFailed(
            "FG0789",
            f"cannot manage the firewall of node {node.name}",
            why=result.text.splitlines()[-1] if result.text else "iptables did not finish",
            hint=f"inspect it with: {engine.runtime} exec {node.name} iptables -t mangle -S",
        )
    return result.out
