"""Set and remove the iptables rules of a network fault between pods, on kind's nodes.

forge/plan/faults/pod_traffic.py builds the rules, and explains in which chains they go.
"""

import re
from collections.abc import Collection, Mapping
from contextlib import closing
from functools import partial

from forge.errors import OperationFailed
from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.paused import require_none_paused
from forge.host.clusters.kind.pod_sockets import ClusterSockets, NodeSockets
from forge.host.engine import EngineError
from forge.host.links.resets import Resets
from forge.plan.faults import pod_refusal
from forge.plan.faults.pod_calls import Endpoint
from forge.plan.faults.pod_traffic import PodPlace, PodRoute, PodTraffic, is_ipv6, rules, webhook_rules
from forge.plan.interfaces.pod_network import NodeRoutes
from forge.plan.network.sockets import TcpSocket
from forge.threads import parallel_map

_WORKERS = 8
_END_OF_PLUGIN = "--- routes"
# containerd uses the first configuration in this folder.
_INSPECT = f"""
for file in /etc/cni/net.d/*.conf /etc/cni/net.d/*.conflist /etc/cni/net.d/*.json; do
  [ ! -f "$file" ] || echo "$file"
done | sort | head -n 1 | xargs -r cat
echo; echo '{_END_OF_PLUGIN}'
for address in "$@"; do ip -o route get "$address" || :; done
"""
_PLUGIN_TYPE = re.compile(r'"type"\s*:\s*"([^"]+)"')
_HARMLESS_PLUGINS = {"host-local", "portmap", "bandwidth", "tuning", "loopback"}
_ROUTE = re.compile(r"(?P<address>\S+) (?:from \S+ )?dev (?P<device>veth\w+) .*\bsrc (?P<source>[0-9a-f.:]+)")
_DROPPED = re.compile(r"^\s*(\d+)\s+\d+\s+(?:DROP|REJECT)\b", re.MULTILINE)
_RULES_LOST = "rules lost"


class KindPodNetwork:
    """Sets and removes the iptables rules of network faults between the pods of one kind cluster.

    It also counts the packets that those rules have dropped.
    """

    def __init__(self, cluster: nodes.ClusterNodes) -> None:
        self._engine = cluster.engine
        present = cluster.find()
        self._present = present
        self._nodes = {
            node.name: node for node in present if node.running and node.role != "external-load-balancer"
        }

    def node_runs(self) -> dict[str, str]:
        return {name: _run_token(node) for name, node in self._nodes.items()}

    def inspect(self, traffic: PodTraffic) -> dict[str, NodeRoutes]:
        found = parallel_map(lambda node: self._inspect_node(traffic, node), traffic.nodes, _WORKERS)
        return dict(zip(traffic.nodes, found, strict=True))

    def _inspect_node(self, traffic: PodTraffic, node: str) -> NodeRoutes:
        if node not in self._nodes:
            return NodeRoutes({}, f"the node {node} is not running")
        addresses = _addresses_on(node, traffic)
        configuration, _, listed = self._run(node, _INSPECT, *addresses).partition(_END_OF_PLUGIN)
        plugins = set(_PLUGIN_TYPE.findall(configuration)) - _HARMLESS_PLUGINS
        if plugins != {"ptp"}:
            names = ", ".join(sorted(plugins - {"ptp"})) or "none"
            problem = f"the network plugin of the node {node} is {names}, which may bypass iptables"
            return NodeRoutes({}, f"{problem}; only kind's own (ptp) is supported")
        routes = {}
        for line in listed.splitlines():
            if route := _ROUTE.match(line):
                routes[route["address"]] = PodRoute(route["device"], route["source"])
        missing = [address for address in addresses if address not in routes]
        return NodeRoutes(routes, f"the node {node} has no direct route to {missing[0]}" if missing else "")

    def apply(
        self, traffic: PodTraffic, nodes: Mapping[str, NodeRoutes], callers: Collection[PodPlace] = ()
    ) -> set[PodPlace]:
        def apply_on(node: str) -> set[Endpoint]:
            script = ""
            for tables in _programs(node, traffic):
                lines = _rules(traffic, node, nodes[node].routes, for_ipv6=tables == "ip6tables")
                script += _apply_script(tables, traffic, lines)
            self._run(node, script)
            return self._reset_on(node, traffic, nodes[node].routes) if traffic.refuses else set()

        sources: set[Endpoint] = set().union(*parallel_map(apply_on, list(nodes), _WORKERS))
        addresses = {address for address, _ in sources}
        cut_off = [pod for pod in callers if not addresses.isdisjoint(pod.addresses)]
        their_nodes = sorted({pod.node for pod in cut_off})
        return set().union(*parallel_map(partial(self._repeat_on, cut_off, sources), their_nodes, _WORKERS))

    def _reset_on(self, node: str, traffic: PodTraffic, routes: Mapping[str, PodRoute]) -> set[Endpoint]:
        """Reset the refused connections to the target pods on a node.

        Return the client's address and port of each. Raises OperationFailed FG0829.
        """
        sources = set()

        def is_refused(one: TcpSocket) -> bool:
            route = routes.get(one.address)
            if route is None or not pod_refusal.is_refused(traffic, route, one.remote_address):
                return False
            sources.add(one.remote)
            return True

        count = 0
        with closing(NodeSockets(self._engine, self._nodes[node].id)) as sockets:
            for pod in (one for one in traffic.pods if one.node == node):
                try:
                    resets = sockets.reset(pod, is_refused)
                except EngineError as error:
                    resets = Resets(0, error.reason)
                if resets.problem:
                    what = f"cannot reset the connections to the pod {pod.name}"
                    raise OperationFailed(
                        "FG0829", what, why=resets.problem, hint="see `praxis-forge explain FG0829`"
                    )
                count += resets.count
        if count:
            self._run(node, f"{_programs(node, traffic)[0]} -w {pod_refusal.tally_rule(traffic, count)}\n")
        return sources

    def _repeat_on(
        self, callers: Collection[PodPlace], sources: Collection[Endpoint], node: str
    ) -> set[PodPlace]:
        """Run `repeat_resets` for the client pods on one node. Return those whose reset is unconfirmed."""
        pods = {pod for pod in callers if pod.node == node}
        if node not in self._nodes:
            return set()  # its pods have ended, with their connections
        with closing(NodeSockets(self._engine, self._nodes[node].id)) as sockets:
            try:
                return sockets.repeat_resets(pods, sources)
            except EngineError:  # the node has just been stopped or paused
                return pods

    def sockets(self) -> ClusterSockets:
        return ClusterSockets(self._engine, {name: node.id for name, node in self._nodes.items()})

    def remove(self, traffic: PodTraffic, *, keep_on: Collection[str] = ()) -> None:
        # An interrupted repeat of the fault may have left rules where its pods used to run, so try all nodes.
        has_ipv6 = any(is_ipv6(address) for pod in traffic.pods for address in pod.addresses)
        script = _remove_script("iptables", traffic) + (
            _remove_script("ip6tables", traffic) if has_ipv6 else ""
        )
        others = [node for node in self._nodes if node not in keep_on]
        parallel_map(lambda node: self._run(node, script), others, _WORKERS)
        with_rules = [node for node in self._present if (node.name, _run_token(node)) in traffic.node_runs]
        require_none_paused(self._engine, with_rules, f"cannot remove the firewall rules of {traffic.target}")

    def dropped_packets(self, traffic: PodTraffic) -> int | None:
        if not self._nodes.keys() >= set(traffic.nodes):
            return None

        def counters_of(node: str) -> str:
            return self._run(node, "".join(_count_script(one, traffic) for one in _programs(node, traffic)))

        counters = "\n".join(parallel_map(counters_of, traffic.nodes, _WORKERS))
        return None if _RULES_LOST in counters else sum(map(int, _DROPPED.findall(counters)))

    def _run(self, node: str, script: str, *arguments: str) -> str:
        """Run a shell script on a node, and return its output. Raises OperationFailed FG0789.

        The script is passed on stdin, because the rules for many pods make it too long for an argument.
        """
        argv = ("exec", "--interactive", self._nodes[node].id, "sh", "-es", "--", *arguments)
        try:
            return self._engine.run(*argv, stdin=script.encode())
        except EngineError as error:
            hint = f"inspect it with: {self._engine.runtime} exec {node} iptables-save"
            what = f"cannot manage the firewall of node {node}"
            raise OperationFailed("FG0789", what, why=error.reason, hint=hint) from None


def _rules(traffic: PodTraffic, node: str, routes: Mapping[str, PodRoute], *, for_ipv6: bool) -> list[str]:
    if traffic.refuses:
        return pod_refusal.rules(traffic, routes, for_ipv6=for_ipv6)
    return rules(traffic, routes, for_ipv6=for_ipv6) + webhook_rules(traffic, node, for_ipv6=for_ipv6)


def _run_token(node: nodes.Node) -> str:
    return f"{node.id} {node.started_at}"


def _addresses_on(node: str, traffic: PodTraffic) -> list[str]:
    addresses: list[str] = []
    for pod in traffic.pods:
        if pod.node == node:
            addresses += pod.addresses
    return addresses


def _programs(node: str, traffic: PodTraffic) -> list[str]:
    """Return the firewall programs (iptables, ip6tables) that a fault needs on a node."""
    is_api_node = any(name == node for name, _ in traffic.api_nodes)
    addresses = traffic.pods[0].addresses if is_api_node else _addresses_on(node, traffic)
    return sorted({"ip6tables" if is_ipv6(address) else "iptables" for address in addresses})


def _apply_script(tables: str, traffic: PodTraffic, lines: list[str]) -> str:
    """Return a shell script that installs a pod network fault's iptables rules, in one transaction.

    *tables* is `iptables` or `ip6tables`. The script replaces the content of the fault's two chains with
    *lines*, and adds the jumps to those chains that are missing.
    """
    missing_jumps = "".join(
        f"  {tables} -w -t {traffic.table} -C {hook} -j {chain} 2>/dev/null || echo '-I {hook} -j {chain}'\n"
        for hook, chain in traffic.jumps
    )
    chains = [f":{traffic.sent_chain} - [0:0]", f":{traffic.received_chain} - [0:0]"]
    text = "\n".join([f"*{traffic.table}", *chains, *lines])
    return f"jumps=$(\n{missing_jumps})\n{tables}-restore -w --noflush <<END\n{text}\n$jumps\nCOMMIT\nEND\n"


def _remove_script(tables: str, traffic: PodTraffic) -> str:
    """Return a shell script that deletes a pod network fault's two iptables chains and the jumps to them.

    It does so in one transaction, and does nothing on a node that lacks the chains.
    """
    chains = (traffic.sent_chain, traffic.received_chain)
    return (
        f"present=$({tables} -w -t {traffic.table} -S)\n"
        f'case "$present" in *{traffic.chain}*)\n'
        f"{tables}-restore -w --noflush <<END\n*{traffic.table}\n"
        + "".join(f":{chain} - [0:0]\n" for chain in chains)
        + f"$(echo \"$present\" | sed -n 's/^-A \\([A-Z]* -j {traffic.chain}-[A-Z]*\\)$/-D \\1/p')\n"
        + "".join(f"-X {chain}\n" for chain in chains)
        + "COMMIT\nEND\nesac\n"
    )


def _count_script(tables: str, traffic: PodTraffic) -> str:
    checks = [f"-C {hook} -j {chain}" for hook, chain in traffic.jumps]
    listings = [f"-L {chain} -n -v -x" for chain in (traffic.sent_chain, traffic.received_chain)]
    return "".join(
        f"{tables} -w -t {traffic.table} {one} 2>/dev/null || echo {_RULES_LOST}\n"
        for one in checks + listings
    )
